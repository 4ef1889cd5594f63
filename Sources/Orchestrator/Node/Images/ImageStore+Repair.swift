import Glibc
import KubeAPI
import Linux

// How files that the disk has damaged are found and replaced.

extension ImageStore {
  /// Whether the store has a blob, with the right content.
  func isIntact(_ blob: Digest) -> Bool { (try? Self.digest(ofFile: blobPath(blob))) == blob }

  /// Removes those of the blobs whose content is wrong, so that a pull fetches them again.
  func removeDamaged(among descriptors: [Value]) {
    for blob in descriptors.compactMap({ Digest($0["digest"].string ?? "") }) {
      if let actual: Digest = try? Self.digest(ofFile: blobPath(blob)), actual != blob { unlink(blobPath(blob)) }
    }
  }

  /// Makes way for a fresh copy of a layer. Running containers keep the damaged one, until a sweep finds it unused.
  func setAside(layer: Digest) throws(SystemError) {
    let aside: String = "\(layersDirectory)/damaged-\(UInt64.random(in: 0...UInt64.max))"
    guard rename(layerPath(layer), aside) == 0 else { throw SystemError("rename", layerPath(layer)) }
  }

  /// Whether two directories have the same names, kinds, owners, modes, contents and targets of links.
  static func areEqual(_ one: String, _ other: String) -> Bool {
    var pending: [String] = [""]
    while let path: String = pending.popLast() {
      guard facts(of: one + path) == facts(of: other + path) else { return false }
      var info: stat = stat()
      guard lstat(one + path, &info) == 0, info.st_mode & S_IFMT == S_IFDIR else { continue }
      pending += Set(Disk.names(in: one + path) + Disk.names(in: other + path)).map { "\(path)/\($0)" }
    }
    return true
  }

  private static func facts(of path: String) -> String? {
    var info: stat = stat()
    guard lstat(path, &info) == 0 else { return nil }
    let access: String = "\(info.st_mode) \(info.st_uid) \(info.st_gid)"
    switch info.st_mode & S_IFMT {
    case S_IFREG: return try? "\(access) \(digest(ofFile: path))"
    case S_IFLNK:
      var target: [CChar] = [CChar](repeating: 0, count: Int(PATH_MAX))
      let count: Int = readlink(path, &target, Int(PATH_MAX))
      return "\(access) \(target.prefix(max(0, count)))"
    default: return access
    }
  }

  private static func digest(ofFile path: String) throws -> Digest {
    var input: FileSource = try FileSource(path)
    while try !input.next().isEmpty {}
    return input.digest
  }
}
