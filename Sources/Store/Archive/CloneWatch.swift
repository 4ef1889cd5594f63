import Primitives

/// Notices that a member which has just started is a clone, whose original still writes to the same history.
///
/// A clone that starts while its original is idle finds an archive that agrees with its log, exactly as after a restart.
/// Only the original's next file tells the two apart: it bears this member's id, but this process didn't write it. An
/// idle writer adds a file once in `idleInterval`, so the watch lists the archive for more than twice as long. The clone
/// then removes its own files, and begins a history of its own.
public struct CloneWatch: Sendable {
  public let history: UInt64
  /// The listings begin at this entry.
  public let start: LogIndex
  /// The files that this process has written or tried to write.
  public private(set) var written: [ArchiveFile] = []

  private let member: NodeID
  /// The wall clock when the watch began. An upload of the member's previous process may arrive late, but is older.
  private let startTime: Int64
  private let end: Instant
  private let interval: Duration
  private var nextListing: Instant
  /// The names in the first listing, which may be newer than `startTime` if the clock was set back.
  private let known: Set<String>

  /// - Parameter files: the first listing of a history.
  /// - Returns: nil for an empty history, which no original writes to.
  public init?(
    member: NodeID, history: UInt64, files: [ArchiveFile], settings: ArchiveSettings, time: Int64, now: Instant
  ) {
    guard let newest = files.max() else { return nil }
    (self.member, self.history, start, startTime) = (member, history, newest.last, time)
    known = Set(files.filter { $0.last == newest.last }.map(\.name))
    // A snapshot of this process must not be the oldest retained one when the watch removes it.
    end = now.advanced(by: min(settings.idleInterval * 5 / 2, settings.retention / 2))
    interval = settings.interval
    nextListing = now.advanced(by: interval)
  }

  public func isOver(at now: Instant) -> Bool { now >= end }

  public mutating func willWrite(_ file: ArchiveFile) { written.append(file) }

  /// Whether to list the files from `start` on now.
  public mutating func takeListing(at now: Instant) -> Bool {
    guard now >= nextListing else { return false }
    nextListing = now.advanced(by: interval)
    return true
  }

  public func findsOriginal(among files: [ArchiveFile]) -> Bool {
    let own: Set<String> = known.union(written.map(\.name))
    return files.contains { $0.writer == member && $0.completeUntil > startTime && !own.contains($0.name) }
  }
}
