import Primitives
import Raft

// What is left of a log that recovery has refused
// ===============================================
//
// The problem. Recovery demands one unbroken chain of batches. Two kinds of logs lack that and are still of use: one
// whose damage lies in bytes that nobody needs, and a file-by-file copy of a running member, whose parts were read at
// different times.
//
// The design. `LogSurvey` reads every valid header and batch in the order of their writing, and `SurveyedLog` finds the
// latest state of the log that they prove. That state is then written as a new, ordinary log. So recovery keeps its
// strict rules, and every release opens the result.
//
//     snapshot at 5    | 1 2 | damage | 4 5 6 | 7 8 | trailer         complete: 6 to 8
//     snapshot at 5    | 4 5 6 | trailer ... | 9 | trailer            a copy that was read before 7 was written: 6
//     snapshot at 5    | 4 5 6 | damage | 9 | trailer                 only an operator may go on with 6
//
// What is left out: entries behind a hole. They were applied to a state that can't be rebuilt.

/// The part of a damaged or unevenly copied log that can be used behind a snapshot.
public struct LogRemains: Sendable {
  public enum Verdict: Sendable {
    /// Nothing is missing that the member has promised to keep.
    case complete
    /// The files are a copy of a running member, and hold the log as it was at one moment of the copying.
    case copied
    /// Acknowledged entries or votes may be missing.
    case incomplete
  }

  /// Adjacent batches of one segment.
  struct Stretch: Sendable {
    let path: String
    let generation: UInt64
    var bytes: Range<Int>
  }

  public internal(set) var verdict: Verdict
  /// The last usable entry; the snapshot's if there is none behind it.
  public let lastIndex: LogIndex
  public let lastTerm: Term
  /// The last entry that the files show to have been written; at least `lastIndex`.
  public let writtenIndex: LogIndex
  /// Whether the files show that no write followed the last known one.
  public let isEndKnown: Bool
  /// Whether the member is its cluster's only voter at `lastIndex`.
  public let isAlone: Bool

  let directory: String
  let identity: LogIdentity
  let snapshot: SnapshotMetadata
  let hardState: HardState
  /// Appending the entries behind the snapshot that these batches hold, in order, gives the usable log.
  let stretches: [Stretch]
  let mark: HighWaterMark?
  /// The highest generation in any of the files.
  let generation: UInt64

  /// Reads the log in `directory`, which the caller has locked, and changes nothing. Blocks.
  ///
  /// - Parameter mayBeCopy: false if the files are known to be those that the member wrote. An older state of a file is
  ///   then a loss.
  /// - Throws: `corrupt` if the order of the segments is unknown; `foreign`, `newerFormat`, `io`.
  public static func find(
    in directory: String, identity: LogIdentity, behind snapshot: SnapshotMetadata, mayBeCopy: Bool,
    on fileSystem: any FileSystem
  ) throws -> LogRemains {
    let survey: LogSurvey = try LogSurvey(directory: directory, identity: identity, fileSystem: fileSystem)
    let remains: LogRemains = try survey.read(behind: snapshot, asCopy: false)
    guard remains.verdict == .incomplete, mayBeCopy else { return remains }
    let copy: LogRemains = try survey.read(behind: snapshot, asCopy: true)
    return copy.verdict == .copied ? copy : remains
  }

  /// The entries that going on with these remains gives up, as the object of a sentence.
  public var loss: String {
    let known: String? = Self.entries(after: lastIndex, through: writtenIndex)
    if isEndKnown { return known ?? "no entry" }
    return known.map { "\($0) and any later ones" } ?? "any entries after \(lastIndex)"
  }

  /// Names a range of entries in a message; nil if the range is empty.
  public static func entries(after index: LogIndex, through last: LogIndex) -> String? {
    guard index < last else { return nil }
    return index.next == last ? "entry \(last)" : "the \(last - index) entries \(index.next) to \(last)"
  }
}
