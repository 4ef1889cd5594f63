import KubeAPI

/// Finds the manifests for one platform in an OCI layout, whose descriptors may lead through indexes.
struct ManifestSearch {
  /// A manifest's descriptor, and the image's name in the layout.
  typealias Found = (descriptor: Value, name: String?)

  let platform: ImagePlatform
  let read: (Digest) throws -> Value

  /// A 32-bit image counts only if the layout has no 64-bit image of the same name.
  func manifests(behind descriptors: [Value]) throws -> [Found] {
    var (found, visited): ([Found], Int) = ([], 0)
    for descriptor in descriptors {
      try collect(descriptor, name: ImageStore.name(of: descriptor), depth: 0, &visited, &found)
    }
    let nativeNames: [String?] = found.filter { !platform.isFallback($0.descriptor["platform"]) }.map(\.name)
    return found.filter { !platform.isFallback($0.descriptor["platform"]) || !nativeNames.contains($0.name) }
  }

  private func collect(
    _ descriptor: Value, name: String?, depth: Int, _ visited: inout Int, _ found: inout [Found]
  ) throws {
    visited += 1
    guard found.count < ImageStore.Limits.manifests, visited <= ImageStore.Limits.descriptors, depth < 4 else {
      throw ImageError(.refused, "the layout holds too many or too deeply nested manifests")
    }
    guard platform.rank(descriptor["platform"]) != nil else { return }
    guard let digest = Digest(descriptor["digest"].string ?? "") else {
      throw ImageError(.corrupt, "the image has a descriptor without a sha256 digest")
    }
    let type: String = descriptor["mediaType"].string ?? ""
    if type.hasSuffix("image.index.v1+json") || type.hasSuffix("manifest.list.v2+json") {
      let start: Int = found.count
      for child in platform.candidates(in: try read(digest)) {
        let childName: String? = name ?? ImageStore.name(of: child)
        // The best variant comes first, and the layout may lack the blobs of the others.
        if child.has("platform"), found[start...].contains(where: { $0.name == childName }) { continue }
        try collect(child, name: childName, depth: depth + 1, &visited, &found)
      }
      if found.count == start + 1 {
        found[start].descriptor["annotations"][ImageStore.indexAnnotation] = Value("\(digest)")
      }
    } else if type.hasSuffix("image.manifest.v1+json") || type.hasSuffix("manifest.v2+json") {
      let configuration: Value = try read(digest)["config"]
      // Attestations are manifests too, of no platform.
      guard let id = Digest(configuration["digest"].string ?? ""), let own = try? read(id) else { return }
      var descriptor: Value = descriptor
      if descriptor["platform"]["architecture"].isEmpty, platform.isFallback(own) {
        descriptor["platform"] = ["os": "linux", "architecture": own["architecture"]]
      }
      // The index decides: cross-builds often leave the builder's architecture in the configuration.
      let architecture: String? = descriptor["platform"]["architecture"].isEmpty ? platform.architecture : nil
      if ImageStore.isImage(own, for: architecture) { found.append((descriptor, name)) }
    }
  }
}
