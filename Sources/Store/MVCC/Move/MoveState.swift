import Primitives

/// How far a move from a running etcd has come. It is replicated, so every leader goes on where the last one stopped.
///
///     following ──▶ confirming ──▶ committed ──▶ done
///         ▲─── abort ───┘
///
/// Until `done` the store takes only ``MoveCommand``s, and no lease expires. `Docs/Internals/Decisions` has the design.
public struct MoveState: Sendable, Hashable {
  public enum Phase: UInt8, Sendable, Codable {
    /// The store copies etcd. A member acknowledges when its operator has asked for the cut-over.
    case following = 1
    /// A member acknowledges again, to show that it still runs and has caught up. Then etcd is fenced.
    case confirming
    /// The point of no return: etcd stays fenced. A member acknowledges when it has taken etcd's client URLs.
    case committed
    /// Clients are served.
    case done
    /// The store's data doesn't match etcd's, so it never serves clients.
    case failed
  }

  public internal(set) var phase: Phase = .following
  /// etcd's cluster ID.
  public let source: UInt64
  /// A random ID that distinguishes this move's fences from all other alarms in etcd.
  public let id: UInt32
  /// Counts cut-overs. Every earlier one was aborted, and can never commit.
  public internal(set) var attempt: UInt32 = 0
  /// The members that have acknowledged this phase of this attempt.
  public internal(set) var acknowledged: [NodeID] = []
  /// Why the last attempt was aborted, or the move has failed.
  public internal(set) var reason: String = ""
  /// The parts of a large command that have come so far, and that command's ID.
  var parts: [[UInt8]] = []
  var partsID: UInt64 = 0

  /// Bytes of a reason; longer ones are cut.
  static let longestReason: Int = 1_024

  public init(source: UInt64, id: UInt32) {
    self.source = source
    self.id = id
  }

  mutating func enter(_ phase: Phase) {
    self.phase = phase
    acknowledged = []
  }

  /// Ends this attempt for good, which lets anybody lift its fence.
  mutating func endAttempt(entering phase: Phase, because reason: String) {
    enter(phase)
    attempt &+= 1
    self.reason = String(decoding: reason.utf8.prefix(Self.longestReason), as: UTF8.self)
  }
}

extension MoveState {
  /// Encodes the state as a section of a snapshot: see `Docs/Internals/Formats.md`.
  public func encoded() -> [UInt8] {
    var output: [UInt8] = [phase.rawValue]
    output.append(littleEndian: source)
    output.append(littleEndian: id)
    output.append(littleEndian: attempt)
    output.append(counted: Array(reason.utf8))
    output.append(varint: UInt64(acknowledged.count))
    for member in acknowledged { output.append(littleEndian: member.rawValue) }
    output.append(littleEndian: partsID)
    output.append(varint: UInt64(parts.count))
    for part in parts { output.append(counted: part) }
    return output
  }

  public init(encoded bytes: UnsafeRawBufferPointer) throws(ByteReaderError) {
    var reader = ByteReader(bytes)
    phase = try reader.phase()
    source = try reader.read()
    id = try reader.read()
    attempt = try reader.read()
    reason = String(decoding: try reader.field(), as: UTF8.self)
    for _ in 0..<(try reader.readVarint()) { acknowledged.append(NodeID(try reader.read(UInt64.self))) }
    partsID = try reader.read()
    for _ in 0..<(try reader.readVarint()) { parts.append(try reader.field()) }
    guard reader.isAtEnd else { throw ByteReaderError(.outOfRange, offset: reader.offset) }
  }
}

extension ByteReader {
  mutating func phase() throws(ByteReaderError) -> MoveState.Phase {
    guard let phase = MoveState.Phase(rawValue: try read()) else { throw ByteReaderError(.outOfRange, offset: offset) }
    return phase
  }
}

extension [UInt8] {
  /// The counterpart of `ByteReader.field()`.
  mutating func append(counted bytes: [UInt8]) { bytes.withUnsafeBytes { append(lengthPrefixed: $0) } }
}

extension StoreView {
  /// Nil in a cluster that didn't begin by following an etcd.
  public var move: MoveState? { published.move }

  /// Whether no client has left anything in the store: only then can a move begin.
  public var isPristine: Bool { root.isPristine(published.auth) }
}

extension Root {
  func isPristine(_ auth: AuthState) -> Bool { revision == 1 && leases.isEmpty && auth.revision == 1 }
}
