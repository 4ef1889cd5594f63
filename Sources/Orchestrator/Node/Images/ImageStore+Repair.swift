import Glibc
import KubeAPI
import Linux

// How files that the disk has damaged are found and replaced.

extension ImageStore {
  /// Whether the store has a blob, with the right content.
  func isIntact(_ blob: Digest) -> Bool { (try? Self.digest(ofFile: blobPath(blob))) == blob }

  /// Removes each of these blobs whose content is wrong, so that a pull fetches it again.
  func removeDamaged(among descriptors: [Value]) {
    for blob in descriptors.compactMap({ Digest($0["digest"].string ?? "") }) {
      if let actual: Digest = try? Self.digest(ofFile: blobPath(blob)), actual != blob { unlink(blobPath(blob)) }
    }
  }

  /// Makes way for a fresh copy of a layer. Running containers keep the damaged one, until a sweep finds it unused.
  ///
  /// - Returns: the layer's new path.
  @discardableResult
  func setAside(layer name: String) throws(SystemError) -> String {
    let path: String = "\(layersDirectory)/\(name)"
    let aside: String = "\(layersDirectory)/\(Self.asidePrefix)\(UInt64.random(in: 0...UInt64.max))"
    guard rename(path, aside) == 0 else { throw SystemError("rename", path) }
    return aside
  }

  /// Begins the name of a layer that has been set aside.
  static let asidePrefix: String = "old-"

  /// The ``inventory(of:)`` of a pulled image when it was unpacked.
  static let inventoryAnnotation: String = "io.martlet.image.inventory"

  /// The number and total size of an image's unpacked files. It shows lost and truncated files without reading any.
  func inventory(of image: Image) -> String {
    var (files, bytes): (Int, Int) = (0, 0)
    var pending: [String] = image.layers.map(layerPath)
    var info: stat = stat()
    while let path: String = pending.popLast() {
      guard lstat(path, &info) == 0 else { continue }
      files += 1
      if info.st_mode & S_IFMT == S_IFREG { bytes &+= info.st_size }
      if info.st_mode & S_IFMT == S_IFDIR { pending += Disk.names(in: path).map { path + "/" + $0 } }
    }
    return "\(files) files, \(bytes) bytes"
  }

  /// False for an image that an earlier release pulled.
  func hasLostFiles(_ image: Image) throws -> Bool {
    let entry: Value? = try descriptors().first { Self.name(of: $0) == image.names.first }
    return entry?["annotations"][Self.inventoryAnnotation].string.map { $0 != inventory(of: image) } ?? false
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
