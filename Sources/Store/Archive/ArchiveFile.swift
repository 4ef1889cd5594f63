import Primitives
import Replica

/// One file of an archive. Its name holds all that planning needs, so a listing replaces an index that writers would
/// have to share. `Docs/Internals/Formats/Archive.md` specifies names and contents.
///
/// Times are microseconds since 1970, and zero where they are unknown.
public struct ArchiveFile: Hashable, Comparable, Sendable {
  public enum Kind: String, Sendable {
    /// The state after the entry `last`.
    case snapshot
    /// The committed entries `after + 1` through `last`. A file without entries says that nothing has changed.
    case changes
    /// Files from outside the store that belong to the state from `last` on, such as a cluster's keys.
    case attachments
  }

  public var kind: Kind
  public var after: LogIndex
  public var last: LogIndex
  /// The store's revision after the entry `last`; zero if the writer didn't know it.
  public var revision: Int64 = 0
  /// The time in the last entry that has one, by the leader's clock.
  public var changed: Int64 = 0
  /// No later entry had been acknowledged at this time, by the writer's clock.
  public var completeUntil: Int64 = 0
  /// Identifies the entry `last`, or the attachments' contents; zero if unknown.
  public var fingerprint: UInt32 = 0
  public var writer: NodeID
  /// The size, which a listing supplies.
  public var bytes: UInt64 = 0

  init(_ kind: Kind, after: LogIndex, last: LogIndex, writer: NodeID) {
    (self.kind, self.after, self.last, self.writer) = (kind, after, last, writer)
  }

  /// The newest time that the file speaks of.
  public var time: Int64 { max(changed, completeUntil) }

  public static func < (left: ArchiveFile, right: ArchiveFile) -> Bool {
    (left.last.rawValue, left.time, left.writer.rawValue) < (right.last.rawValue, right.time, right.writer.rawValue)
  }

  // MARK: Names

  /// The beginning of the names of the files that end at an entry. Names sort by it, so a listing can start there.
  public static func prefix(of last: LogIndex) -> String { digits(last.rawValue, radix: 10, count: 20) }

  /// The name of a history's folder.
  public static func folder(of history: UInt64) -> String { history.historyText }

  /// Nil for a name that `folder(of:)` doesn't make.
  public static func history(ofFolder name: String) -> UInt64? {
    UInt64(name, radix: 16).flatMap { folder(of: $0) == name ? $0 : nil }
  }

  private static func digits(_ number: UInt64, radix: Int, count: Int) -> String {
    let text: String = String(number, radix: radix)
    return String(repeating: "0", count: count - text.utf8.count) + text
  }

  public var name: String {
    "\(Self.prefix(of: last))-\(after)-\(revision)-\(changed)-\(completeUntil)-\(String(fingerprint, radix: 16))-"
      + "\(writer).\(kind.rawValue)"
  }

  /// Nil for any other name, such as that of a temporary file.
  public init?(name: String, bytes: UInt64) {
    let parts: [Substring] = name.split { $0 == "-" || $0 == "." }
    guard parts.count == 8, let kind = Kind(rawValue: String(parts[7])), let last = UInt64(parts[0]),
      let after = UInt64(parts[1]), after <= last, last < 1 << 63, let revision = Int64(parts[2]),
      let changed = Int64(parts[3]), let until = Int64(parts[4]), max(changed, until) < 1 << 62,
      let fingerprint = UInt32(parts[5], radix: 16), let writer = UInt64(parts[6], radix: 16)
    else { return nil }
    self.init(kind, after: LogIndex(after), last: LogIndex(last), writer: NodeID(writer))
    (self.revision, self.changed, completeUntil, self.fingerprint) = (revision, changed, until, fingerprint)
    self.bytes = min(bytes, 1 << 44)
    guard self.name == name else { return nil }
  }
}

extension Int64 {
  /// RFC 3339 for a time of the archive. No digit is dropped, so that a restore accepts a time that was printed.
  public var archiveTimeText: String {
    let (seconds, rest): (Int64, Int64) = quotientAndRemainder(dividingBy: 1_000_000)
    return CivilTime.text(of: seconds, fraction: rest > 0 ? "." + String(rest + 1_000_000).dropFirst() : "")
  }
}
