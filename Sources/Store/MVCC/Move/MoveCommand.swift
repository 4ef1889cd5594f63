import Primitives

extension CommandKind {
  /// Extra: u64 the only term in which it may be applied, zero for any. Body: a ``MoveCommand``.
  public static let move = CommandKind(rawValue: 17)
}

/// A step of a move from a running etcd. Each command names the state that it expects, and has no effect in any other
/// state. So a late or duplicate command is harmless.
public enum MoveCommand: Sendable {
  case begin(source: UInt64, id: UInt32)
  case changes(Changes)
  case compact(Int64)
  /// Creates or corrects leases, and removes those of `dropped` that have no keys.
  case leases([Lease], dropped: [Int64])
  case auth(AuthState)
  case acknowledge(MoveState.Phase, attempt: UInt32, member: NodeID)
  case confirm(attempt: UInt32)
  /// etcd is fenced at `revision`, and the store is equal to it.
  case commit(attempt: UInt32, revision: Int64)
  case finish
  case abort(attempt: UInt32, reason: String)
  /// A piece of a command that is too large for one log entry. The last piece applies it.
  case part(id: UInt64, number: UInt32, isLast: Bool, bytes: [UInt8])

  /// Whole revisions of etcd: those after `after`, up to and including `through`.
  public struct Changes: Sendable, Hashable {
    public var after: Int64
    public var through: Int64
    /// etcd has compacted these revisions, so some are missing. The store is compacted at `through` afterwards.
    public var isCompacted: Bool
    /// What ``appendRecord(_:revision:isDeletion:to:)`` wrote, oldest first.
    public var records: [UInt8]

    public init(after: Int64, through: Int64, isCompacted: Bool, records: [UInt8]) {
      self.after = after
      self.through = through
      self.isCompacted = isCompacted
      self.records = records
    }

    /// - Parameter keyValue: an encoded `mvccpb.KeyValue`; of a deletion only the key counts.
    public static func appendRecord(_ keyValue: [UInt8], revision: Int64, isDeletion: Bool, to records: inout [UInt8]) {
      records.append(littleEndian: revision)
      records.append(isDeletion ? 1 : 0)
      records.append(counted: keyValue)
    }
  }

  public struct Lease: Sendable, Hashable {
    public var id: Int64
    public var grantedSeconds: Int64
    public var remainingSeconds: Int64

    public init(id: Int64, grantedSeconds: Int64, remainingSeconds: Int64) {
      self.id = id
      self.grantedSeconds = grantedSeconds
      self.remainingSeconds = remainingSeconds
    }
  }

  /// Bytes of one part, so that an entry stays as small as a batch of clients' commands.
  public static let partBytes: Int = 1 << 20
  /// Parts of one command. They are held in memory: enough for a revision that deletes millions of keys.
  public static let mostParts: Int = 256
}

extension MoveCommand {
  /// Encodes this command for the log: as one log command, or as its parts in order if it is large.
  ///
  /// - Parameters:
  ///   - term: the only term in which it may be applied; zero for any.
  ///   - id: distinguishes this command's parts from those of other commands.
  /// - Returns: nil if it is too large.
  public func logCommands(term: Term, id: UInt64) -> [[UInt8]]? {
    let whole = encoded()
    guard whole.count <= Self.partBytes * Self.mostParts else { return nil }
    var bodies = [whole]
    if whole.count > Self.partBytes {
      bodies = stride(from: 0, to: whole.count, by: Self.partBytes).enumerated().map { number, start in
        let end = min(start + Self.partBytes, whole.count)
        return Self.part(id: id, number: UInt32(number), isLast: end == whole.count, bytes: Array(whole[start..<end]))
          .encoded()
      }
    }
    return bodies.map { body in
      var command: [UInt8] = []
      withUnsafeBytes(of: term.rawValue.littleEndian) { extra in
        body.withUnsafeBytes { CommandBatch.append(.move, extra: extra, authorization: nil, body: $0, to: &command) }
      }
      return command
    }
  }

  /// Whether the store was in the state that the command expected.
  public static func isAccepted(_ result: CommandResult) -> Bool {
    if case .empty = result.body { true } else { false }
  }

  private enum Action: UInt8 {
    case begin = 1
    case changes, compact, leases, auth, acknowledge, confirm, commit, finish, abort, part
  }

  func encoded() -> [UInt8] {
    var output: [UInt8] = []
    func start(_ action: Action, _ numbers: any FixedWidthInteger...) {
      output.append(action.rawValue)
      for number in numbers { output.append(littleEndian: number) }
    }
    switch self {
    case .begin(let source, let id): start(.begin, source, id)
    case .changes(let changes):
      start(.changes, changes.after, changes.through, UInt8(changes.isCompacted ? 1 : 0))
      output.append(counted: changes.records)
    case .compact(let revision): start(.compact, revision)
    case .leases(let leases, let dropped):
      start(.leases, UInt32(leases.count), UInt32(dropped.count))
      for lease in leases {
        for number in [lease.id, lease.grantedSeconds, lease.remainingSeconds] { output.append(littleEndian: number) }
      }
      for id in dropped { output.append(littleEndian: id) }
    case .auth(let auth):
      start(.auth)
      output.append(counted: auth.encoded())
    case .acknowledge(let phase, let attempt, let member): start(.acknowledge, phase.rawValue, attempt, member.rawValue)
    case .confirm(let attempt): start(.confirm, attempt)
    case .commit(let attempt, let revision): start(.commit, attempt, revision)
    case .finish: start(.finish)
    case .abort(let attempt, let reason):
      start(.abort, attempt)
      output.append(counted: Array(reason.utf8))
    case .part(let id, let number, let isLast, let bytes):
      start(.part, id, number, UInt8(isLast ? 1 : 0))
      output.append(counted: bytes)
    }
    return output
  }

  /// Decodes a command's body. Throws if the body is malformed in any way.
  init(_ body: UnsafeRawBufferPointer) throws(ByteReaderError) {
    var reader = ByteReader(body)
    guard let action = Action(rawValue: try reader.read()) else { throw ByteReaderError(.outOfRange, offset: 0) }
    switch action {
    case .begin: self = .begin(source: try reader.read(), id: try reader.read())
    case .changes:
      self = .changes(
        Changes(
          after: try reader.read(), through: try reader.read(), isCompacted: try reader.read(UInt8.self) != 0,
          records: try reader.field()))
    case .compact: self = .compact(try reader.read())
    case .leases:
      let counts = (leases: try reader.read(UInt32.self), dropped: try reader.read(UInt32.self))
      var leases: [Lease] = []
      var dropped: [Int64] = []
      for _ in 0..<counts.leases {
        leases.append(
          Lease(id: try reader.read(), grantedSeconds: try reader.read(), remainingSeconds: try reader.read()))
      }
      for _ in 0..<counts.dropped { dropped.append(try reader.read()) }
      self = .leases(leases, dropped: dropped)
    case .auth:
      let bytes = try reader.readLengthPrefixed()
      guard bytes.count <= SnapshotFormat.authMaximum else { throw ByteReaderError(.outOfRange, offset: 1) }
      self = .auth(try AuthState(encoded: bytes))
    case .acknowledge:
      self = .acknowledge(try reader.phase(), attempt: try reader.read(), member: NodeID(try reader.read(UInt64.self)))
    case .confirm: self = .confirm(attempt: try reader.read())
    case .commit: self = .commit(attempt: try reader.read(), revision: try reader.read())
    case .finish: self = .finish
    case .abort: self = .abort(attempt: try reader.read(), reason: String(decoding: try reader.field(), as: UTF8.self))
    case .part:
      self = .part(
        id: try reader.read(), number: try reader.read(), isLast: try reader.read(UInt8.self) != 0,
        bytes: try reader.field())
    }
    guard reader.isAtEnd else { throw ByteReaderError(.outOfRange, offset: reader.offset) }
  }
}
