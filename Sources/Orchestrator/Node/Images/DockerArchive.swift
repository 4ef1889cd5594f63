import Glibc
import KubeAPI
import Linux

/// Presents the classic `docker save` format as the blobs of an OCI layout.
///
/// Its `manifest.json` lists each image's configuration, layers and tags by file name. It has no image manifests.
struct DockerArchive {
  /// The unpacked archive.
  let source: String
  /// The directory of the OCI layout, which receives the new manifests and symlinks to the archive's files.
  let layout: String

  /// - Parameter keepsTags: whether an image gets a descriptor for each of its tags, or one without a name.
  /// - Returns: descriptors of the images' manifests.
  func convert(_ images: [Value], keepsTags: Bool) throws -> [Value] {
    guard images.count <= ImageStore.Limits.manifests else {
      throw ImageError(.refused, "the archive holds more than \(ImageStore.Limits.manifests) images")
    }
    try Disk.makeDirectories(layout + "/blobs/sha256", mode: 0o700)
    return try images.flatMap { image -> [Value] in
      let type: Value = "application/vnd.oci.image.manifest.v1+json"
      let manifest: Value = [
        "schemaVersion": 2, "mediaType": type, "config": try link(image["Config"].string ?? "", "config.v1+json"),
        "layers": .array(try image["Layers"].strings.map { try link($0, "layer.v1.tar") }),
      ]
      let bytes = manifest.json
      let digest = Digest(of: bytes)
      try Disk.write(bytes, to: "\(layout)/blobs/sha256/\(digest.hex)")
      var descriptor: Value = ["mediaType": type, "digest": Value("\(digest)"), "size": Value(bytes.count)]
      let tags = image["RepoTags"].strings
      guard keepsTags, !tags.isEmpty else { return [descriptor] }
      return tags.map { tag in
        descriptor["annotations"][ImageStore.fullNameAnnotation] = Value(tag)
        return descriptor
      }
    }
  }

  /// Makes a file of the archive a blob, and returns its descriptor.
  private func link(_ name: String, _ type: String) throws -> Value {
    // Docker writes a repeated layer as a symbolic link to the first.
    guard let root = Disk.realPath(source), let path = Disk.realPath("\(source)/\(name)"),
      path.hasPrefix(root + "/"), Disk.kind(path) == .file
    else { throw ImageError(.corrupt, "manifest.json: \(name.debugDescription) is not a file in the archive") }
    var file = try FileSource(path)
    let start = try file.next()
    let compression = start.starts(with: [0x1F, 0x8B]) ? "+gzip" : ZstdDecoder.recognizes(start[...]) ? "+zstd" : ""
    while try !file.next().isEmpty {}
    let (digest, size) = (file.digest, file.count)
    guard symlink(path, "\(layout)/blobs/sha256/\(digest.hex)") == 0 || errno == EEXIST else {
      throw SystemError("link", path)
    }
    return [
      "mediaType": Value("application/vnd.oci.image.\(type)\(compression)"), "digest": Value("\(digest)"),
      "size": Value(size),
    ]
  }
}
