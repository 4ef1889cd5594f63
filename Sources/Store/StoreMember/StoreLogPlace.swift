import Foundation
import Primitives

/// Where a member's log lies: `--wal-dir`, or `wal` in the data directory.
///
/// A member that is started without the flag that it had before would find no log, and start with an empty one: votes
/// and acknowledged entries would be forgotten. So a file in the data directory remembers the place.
public enum StoreLogPlace {
  private static func note(in data: String) -> String { "\(data)/wal-dir" }

  /// Where the log of a data directory lies, as its note says.
  public static func directory(of data: String) -> String { noted(in: data) ?? "\(data)/wal" }

  private static func noted(in data: String) -> String? {
    guard let bytes = FileManager.default.contents(atPath: note(in: data)) else { return nil }
    let path = String(decoding: bytes, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
    return path.isEmpty ? nil : path
  }

  /// Decides where the log is, and notes it. Files may have been moved to a new place; they are never missing
  /// from the old one alone.
  ///
  /// - Parameter given: `--wal-dir`; nil for none.
  /// - Throws: `StartFailure` where the member has run and its log is not there, or one is in both places: a copy may
  ///   be out of date, and lack votes and entries.
  static func settle(data: String, given: String?) throws -> String {
    let place = given.map { URL(fileURLWithPath: $0).standardizedFileURL.path } ?? "\(data)/wal"
    let before = directory(of: data)
    guard place != before else { return place }
    let hasLog = holdsLog(place)
    let hasRun = (try? FileManager.default.contentsOfDirectory(atPath: "\(data)/snap"))?.isEmpty == false
    guard hasLog || !hasRun else {
      throw StartFailure(
        "the WAL of \(data) is in \(before), not in \(place): start the member with --wal-dir=\(before), or move "
          + "the files of the WAL to \(place) first")
    }
    guard !hasLog || !holdsLog(before) || isOneFolder(before, place) else {
      throw StartFailure(
        "the WAL of \(data) was in \(before), and there is one in \(place), too: remove the one in \(before) if "
          + "it was copied from there, or else start the member with --wal-dir=\(before)")
    }
    do { try remember(given == nil ? nil : place, in: data) } catch {
      throw StartFailure("cannot record the WAL location in \(data)", cause: error)
    }
    return place
  }

  private static func holdsLog(_ folder: String) -> Bool {
    (try? FileManager.default.contentsOfDirectory(atPath: folder))?.contains { $0.hasSuffix(".wal") } ?? false
  }

  /// Whether two paths lead to the same folder, as through links and mounts.
  private static func isOneFolder(_ one: String, _ other: String) -> Bool {
    func place(_ path: String) -> [UInt64]? {
      let path = URL(fileURLWithPath: path).resolvingSymlinksInPath().path
      let attributes = try? FileManager.default.attributesOfItem(atPath: path)
      return attributes.map { attributes in
        [.systemNumber, .systemFileNumber].compactMap { (attributes[$0] as? NSNumber)?.uint64Value }
      }
    }
    return place(one).map { $0 == place(other) } ?? false
  }

  /// Writes the note, durably; nil removes it.
  public static func remember(_ place: String?, in data: String) throws {
    guard let place else { return try FileManager.default.removeItem(atPath: note(in: data)) }
    try FileManager.default.createDirectory(atPath: data, withIntermediateDirectories: true)
    let temporary = note(in: data) + ".tmp"
    try Data("\(place)\n".utf8).write(to: URL(fileURLWithPath: temporary))
    for path in [temporary, data] {
      guard let handle = FileHandle(forReadingAtPath: path) else { continue }
      try handle.synchronize()
      try handle.close()
      if path == temporary, rename(temporary, note(in: data)) != 0 {
        throw StartFailure("cannot rename \(temporary): \(String(cString: strerror(errno)))")
      }
    }
  }
}
