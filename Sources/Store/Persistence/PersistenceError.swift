import Primitives

/// Why something could not be read from or kept on disk, and what to do about it.
public struct PersistenceError: CausedError, Sendable, CustomStringConvertible {
  /// The kind of failure. New kinds may come; a `switch` over them needs a default.
  public struct Code: Hashable, Sendable, CustomStringConvertible {
    enum Kind: String {
      case corrupt, foreign, newerFormat, locked, diskFull, io, missing, gap
      case released, stopped, invalid
    }
    var kind: Kind
    init(_ kind: Kind) { self.kind = kind }

    /// Bytes on disk are not what was written. Never repaired by cutting; a member restores from peers.
    public static let corrupt = Code(.corrupt)
    /// The files belong to another cluster or member.
    public static let foreign = Code(.foreign)
    /// The files were written by a newer release, in a format this one doesn't know.
    public static let newerFormat = Code(.newerFormat)
    /// Another process holds the directory.
    public static let locked = Code(.locked)
    /// The file system or quota is exhausted (ENOSPC, EDQUOT).
    public static let diskFull = Code(.diskFull)
    /// The operating system reported any other failure.
    public static let io = Code(.io)
    /// A file or directory that was asked for doesn't exist.
    public static let missing = Code(.missing)
    /// The log begins after the newest usable snapshot ends: entries between them are lost.
    public static let gap = Code(.gap)
    /// The entries that were asked for were released behind a snapshot; send the snapshot instead.
    public static let released = Code(.released)
    /// The log met an error before and takes nothing more until the member restarts.
    public static let stopped = Code(.stopped)
    /// A peer or caller handed over bytes that don't fit (a chunk past the announced end, say).
    public static let invalid = Code(.invalid)

    public var description: String { kind.rawValue }
  }

  public var code: Code
  /// What happened, and what the operator can do.
  public var message: String
  /// The file or directory concerned, if one is.
  public var path: String?
  /// The position in the file, in bytes from its start, where that is known.
  public var offset: UInt64?
  public var cause: (any Error)?
  /// With `io`: the disk can't read these bytes any more.
  var isBadSector: Bool = false
  /// Whether only the log's end is lost. Without its high-water mark, the log would open with the entries that are
  /// left.
  public internal(set) var isLostTail: Bool = false

  /// Whether data is lost that another copy could replace.
  public var isDamage: Bool { code == .corrupt || code == .gap || isBadSector }

  public init(_ code: Code, _ message: String, path: String? = nil, offset: UInt64? = nil) {
    self.code = code
    self.message = message
    self.path = path
    self.offset = offset
  }

  public var description: String {
    // The other codes name the kind of fault, but this one would mean nothing to a user.
    var text = code == .foreign ? message : "\(code): \(message)"
    if let path { text += " [\(path)" }
    if let offset { text += path == nil ? " [at byte \(offset)" : " at byte \(offset)" }
    if path != nil || offset != nil { text += "]" }
    return text
  }
}
