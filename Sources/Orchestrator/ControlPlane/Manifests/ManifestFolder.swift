import Foundation
import TextFiles

/// Finds and reads the manifests below a folder: `.yaml`, `.yml` and `.json`, in subfolders too.
///
/// As with k3s, `NAME.skip` beside a file or folder leaves it out. Names that start with a dot, such as editors' and
/// git's files, are skipped too.
struct ManifestFolder: Sendable {
  enum Limits {
    /// The maximum number of directory entries in one scan. A scan runs every second.
    static let entries = 10_000
    static let depth = 16
    static let fileBytes = 16 << 20
  }

  /// Changes whenever a file does.
  struct Version: Sendable, Equatable {
    /// When it was last written, moved or touched on this machine, in microseconds since 1970. This is its ctime:
    /// `cp -p`, tar and rsync carry the mtime over from elsewhere.
    var written: Int64
    var bytes: Int
    var inode: UInt64
  }

  /// A folder's device and inode.
  typealias Identity = [UInt64]

  enum Reading {
    case manifest(Manifest)
    case broken(Manifest.Failure)
    /// A program has the file open for writing, or it is not at the expected version any more.
    case unfinished
  }

  struct Listing: Sendable {
    /// By their paths below the folder.
    var files: [String: Version] = [:]
    /// Messages about the files and folders that couldn't be read.
    var problems: Set<String> = []
    /// The folders that were read, by their paths below the top: `""`, `"apps/"`.
    var identities: [String: Identity] = [:]
    fileprivate var entries = 0
    /// The folders seen, by device and inode: symlinks may form a cycle.
    fileprivate var folders: Set<[UInt64]> = []
  }

  let path: String

  /// A folder that isn't there is an empty one.
  func list() -> Listing {
    var listing = Listing()
    if let root = Self.status(of: path) {
      listing.folders.insert([UInt64(root.st_dev), UInt64(root.st_ino)])
      list("", depth: 0, into: &listing)
    }
    return listing
  }

  private func list(_ folder: String, depth: Int, into listing: inout Listing) {
    guard depth < Limits.depth, let names = try? FileManager.default.contentsOfDirectory(atPath: "\(path)/\(folder)")
    else {
      listing.problems.insert("\(path)/\(folder) can't be read as a folder of manifests, or is nested too deeply")
      return
    }
    listing.identities[folder] = Self.identity(of: "\(path)/\(folder)")
    let all = Set(names)
    for name in names.sorted() where !name.hasPrefix(".") && !all.contains(name + ".skip") {
      listing.entries += 1
      guard listing.entries <= Limits.entries else {
        listing.problems.insert("\(path) has more than \(Limits.entries) entries; the rest are ignored")
        return
      }
      let isManifest = [".yaml", ".yml", ".json"].contains { name.lowercased().hasSuffix($0) }
      let full = "\(path)/\(folder)\(name)"
      guard let status = Self.status(of: full) else {
        if isManifest { listing.problems.insert("\(full) can't be read; is it a dangling symlink?") }
        continue
      }
      if status.st_mode & S_IFMT == S_IFDIR {
        guard listing.folders.insert([UInt64(status.st_dev), UInt64(status.st_ino)]).inserted else { continue }
        list("\(folder)\(name)/", depth: depth + 1, into: &listing)
      } else if isManifest, status.st_mode & S_IFMT == S_IFREG {
        listing.files[folder + name] = Self.version(of: full, status)
      }
    }
  }

  private static func status(of path: String) -> stat? {
    var status = stat()
    return stat(path, &status) == 0 ? status : nil
  }

  private static func identity(of path: String) -> Identity? {
    status(of: path).map { [UInt64($0.st_dev), UInt64($0.st_ino)] }
  }

  private static func version(of path: String, _ status: stat) -> Version {
    var link = status
    _ = lstat(path, &link)
    return Version(
      written: max(changeTime(status), changeTime(link)), bytes: Int(status.st_size), inode: UInt64(status.st_ino))
  }

  private static func changeTime(_ status: stat) -> Int64 {
    Int64(status.st_ctim.tv_sec) * 1_000_000 + Int64(status.st_ctim.tv_nsec) / 1_000
  }

  func read(_ name: String, at version: Version, writers: WriterWatch) -> Reading {
    let full = "\(path)/\(name)"
    if TextFile.isOpenForWriting(full) ?? writers.isBeingWritten(full) { return .unfinished }
    let bytes = Result { () throws(TextFile.Failure) in try TextFile.bytes(full, limit: Limits.fileBytes) }
    // A writer that came after the check has changed the version.
    guard Self.status(of: full).map({ Self.version(of: full, $0) }) == version else { return .unfinished }
    switch bytes {
    case .failure(let failure): return .broken(Manifest.Failure("\(name): \(failure.reason)"))
    case .success(let bytes):
      do throws(Manifest.Failure) { return .manifest(try Manifest(name: name, file: bytes)) } catch {
        return .broken(error)
      }
    }
  }

  /// Whether somebody deleted a file, or a subfolder with it. A file is also missing from a listing when it is skipped,
  /// when its link leads nowhere, and when a folder above it is unreadable, unmounted or replaced.
  ///
  /// - Parameter identities: the folder identities from the last listing that had the file.
  func isDeleted(_ name: String, since identities: [String: Identity]) -> Bool {
    var folder = ""
    for part in name.split(separator: "/") {
      let full = "\(path)/\(folder)\(part)"
      guard Self.identity(of: "\(path)/\(folder)") == identities[folder], access(full + ".skip", F_OK) != 0 else {
        return false
      }
      var link = stat()
      if lstat(full, &link) != 0 { return errno == ENOENT }
      folder += "\(part)/"
    }
    return false
  }
}
