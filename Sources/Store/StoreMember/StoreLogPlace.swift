import Foundation
import Linux
import Primitives

/// Where a member's log lies: `--wal-dir`, or `wal` in the data directory.
///
/// A member that is started without the flag that it had before would find no log, and start with an empty one: votes
/// and acknowledged entries would be forgotten. So a file in the data directory remembers the place.
public enum StoreLogPlace {
  private static func note(in data: String) -> String { "\(data)/wal-dir" }

  /// Where the log of a data directory lies, as its note says.
  public static func directory(of data: String) throws -> String { try noted(in: data) ?? "\(data)/wal" }

  private static func noted(in data: String) throws -> String? {
    guard let bytes = try Disk.ifPresent(Disk.read(note(in: data))) else { return nil }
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
    let before = try directory(of: data)
    guard place != before else { return place }
    let hasLog = try holdsLog(place)
    let hasRun = try !Disk.list("\(data)/snap").isEmpty
    guard hasLog || !hasRun else {
      throw StartFailure(
        "the WAL of \(data) is in \(before), not in \(place): start the member with --wal-dir=\(before), or move "
          + "the files of the WAL to \(place) first")
    }
    guard try !hasLog || !holdsLog(before) || Disk.isSameFile(before, place) else {
      throw StartFailure(
        "the WAL of \(data) was in \(before), and there is one in \(place), too: remove the one in \(before) if "
          + "it was copied from there, or else start the member with --wal-dir=\(before)")
    }
    do { try remember(given == nil ? nil : place, in: data) } catch {
      throw StartFailure("cannot record the WAL location in \(data)", cause: error)
    }
    return place
  }

  private static func holdsLog(_ folder: String) throws -> Bool {
    try Disk.list(folder).contains { $0.hasSuffix(".wal") }
  }

  /// Writes the note, durably; nil removes it.
  public static func remember(_ place: String?, in data: String) throws {
    guard let place else {
      try Disk.removeTree(note(in: data))
      return try Disk.syncDirectory(data)
    }
    try FileManager.default.createDirectory(atPath: data, withIntermediateDirectories: true)
    try Disk.write(Array("\(place)\n".utf8), to: note(in: data), mode: 0o644)
  }
}
