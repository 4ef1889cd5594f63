import Glibc
import KubeAPI
import Linux
import Primitives

// The index is the only record of the images' names, so it is kept twice.

extension ImageStore {
  private var indexPaths: [String] { [root + "/index.json", root + "/index.copy"] }

  /// The members of the index; none before the first import. A failing disk never makes the store look empty.
  func descriptors() throws -> [Value] {
    var damage: ImageError?
    for path in indexPaths {
      do { return try document(path)["manifests"].elements } catch let error as ImageError where error.isDamage {
        if error.firstCause(SystemError.self)?.number != ENOENT { damage = damage ?? error }
      }
    }
    guard let damage else { return [] }
    throw ImageError(.corrupt, "\(damage); run 'rm -f \(indexPaths.joined(separator: " "))', and import images again")
  }

  /// The caller holds the lock.
  func writeIndex(_ descriptors: [Value]) throws {
    let index: Value = [
      "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": .array(descriptors),
    ]
    try Disk.write(index.json, to: indexPaths[0], mode: 0o644)
    // An outdated copy would give a name back to an image that has lost it.
    do { try Disk.write(index.json, to: indexPaths[1], mode: 0o644) } catch { unlink(indexPaths[1]) }
  }

  /// Adds entries to the index. Each takes its name from an older one.
  func addToIndex(_ entries: [Value]) throws {
    let names: Set<String> = Set(entries.compactMap(Self.name))
    // Sync the directories first, so that the index never names a blob or layer whose rename a power loss could undo.
    for directory in [root + "/blobs/sha256", layersDirectory] { try Disk.syncDirectory(directory) }
    try locked {
      let known: [Value] = try descriptors()
      var kept: [Value] = known.filter { Self.name(of: $0).map(names.contains) != true }
      // A replaced image stays under its digest, because pods may name it so. An import that a pull replaces may be the
      // only copy, and stays for good. Any other one may be collected once no pod uses it.
      let isPull: Bool = entries.contains { $0["annotations"].has(Self.pulledAnnotation) }
      for var old in known where Self.name(of: old).map(names.contains) == true {
        guard let pinned: String = Self.pinnedName(of: old),
          !entries.contains(where: { Self.pinnedName(of: $0) == pinned }),
          !kept.contains(where: { Self.name(of: $0) == pinned })
        else { continue }
        for key in [Self.fullNameAnnotation, Self.nameAnnotation] { old["annotations"][key] = Value(pinned) }
        if !isPull { old["annotations"][Self.pulledAnnotation] = "true" }
        kept.append(old)
      }
      try writeIndex(kept + entries)
    }
  }

  /// `REPOSITORY@DIGEST`, with the digest that the entry's tag stood for.
  private static func pinnedName(of descriptor: Value) -> String? {
    guard let repository: String = name(of: descriptor).flatMap({ ImageName($0) })?.repository,
      let digest: String = descriptor["annotations"][indexAnnotation].string ?? descriptor["digest"].string
    else { return nil }
    return "\(repository)@\(digest)"
  }
}
