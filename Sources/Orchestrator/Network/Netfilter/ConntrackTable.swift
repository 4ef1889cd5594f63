import CLinux
import Glibc
import Linux
import Primitives

/// The kernel's table of the connections that it tracks: read, and rid of single entries.
///
/// A UDP flow has no end that the kernel could see: as long as a client goes on sending, its packets go where
/// the first one went, though that pod is long gone. Whoever removes a target of UDP packets must remove the
/// flows to it. TCP's connections end by themselves, unless the target's machine is lost.
///
/// Spoken is nfnetlink (libnetfilter_conntrack's protocol): headers in the machine's byte order, what is in the
/// attributes in the network's.
public enum ConntrackTable {
  /// By IP protocol number.
  public enum Transport: UInt8, Sendable {
    case tcp = 6
    case udp = 17
    case sctp = 132
  }

  /// One flow or connection, of either family.
  public struct Flow: Hashable, Sendable {
    public var transport: Transport = .udp
    /// Whether it is a TCP connection whose SYN was answered.
    public var isConnected: Bool = false
    public var source: IPAddress
    public var sourcePort: UInt16
    /// What the client sent to.
    public var destination: IPAddress
    public var destinationPort: UInt16
    /// Who answers.
    public var replySource: IPAddress
    public var replySourcePort: UInt16

    public init(
      source: IPAddress, sourcePort: UInt16, destination: IPAddress, destinationPort: UInt16,
      replySource: IPAddress, replySourcePort: UInt16
    ) {
      self.source = source
      self.sourcePort = sourcePort
      self.destination = destination
      self.destinationPort = destinationPort
      self.replySource = replySource
      self.replySourcePort = replySourcePort
    }
  }

  public struct Failure: Error, CustomStringConvertible {
    public var description: String
  }

  enum Limits {
    /// One read from the socket; the kernel sends at most a page or two at once.
    static let readBytes = 64 << 10
    /// Messages of one dump: more than the largest table that is usual has entries.
    static let messages = 4_000_000
  }

  /// Removes the flows for which `isStale` holds. Blocks; takes as long as the table is large.
  ///
  /// - Returns: the removed flows. TCP connections that have ended are never among them.
  /// - Throws: ``Failure`` where the kernel tracks nothing or doesn't let us.
  @discardableResult
  public static func removeFlows(where isStale: (Flow) -> Bool) throws(Failure) -> [Flow] {
    let socket = clinux_netfilter_socket()
    guard socket >= 0 else { throw failure("open", -socket) }
    defer { close(socket) }
    var stale: [Flow] = []
    try dump(socket) { flow in if isStale(flow) { stale.append(flow) } }
    for (index, flow) in stale.enumerated() { try remove(flow, socket, sequence: UInt32(index + 2)) }
    return stale
  }

  // MARK: Messages

  /// The kernel's `tcp_conntrack` states SYN_RECV to LAST_ACK, and TIME_WAIT to CLOSE.
  private static let connectedStates: ClosedRange<UInt8> = 2...6
  private static let endedStates: ClosedRange<UInt8> = 7...8
  private static let get: UInt16 = 1 << 8 | 1
  private static let delete: UInt16 = 1 << 8 | 2
  private static let request: UInt16 = 0x1
  private static let acknowledge: UInt16 = 0x4
  private static let dumpAll: UInt16 = 0x300
  private static let nested: UInt16 = 0x8000

  private static func failure(_ what: String, _ number: Int32) -> Failure {
    Failure(description: "connection tracking: can't \(what): \(String(cString: strerror(number)))")
  }

  static func message(_ kind: UInt16, _ flags: UInt16, sequence: UInt32, family: Int32, _ body: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = []
    func append<Number: FixedWidthInteger>(_ number: Number) {
      withUnsafeBytes(of: number) { bytes += $0 }
    }
    append(UInt32(20 + body.count))
    append(kind)
    append(flags | request)
    append(sequence)
    append(UInt32(0))
    // struct nfgenmsg: family, version, resource.
    bytes += [UInt8(family), 0, 0, 0]
    return bytes + body
  }

  static func attribute(_ kind: UInt16, _ content: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = []
    withUnsafeBytes(of: UInt16(4 + content.count)) { bytes += $0 }
    withUnsafeBytes(of: kind) { bytes += $0 }
    bytes += content
    while bytes.count % 4 != 0 { bytes.append(0) }
    return bytes
  }

  static func network<Number: FixedWidthInteger>(_ number: Number) -> [UInt8] {
    withUnsafeBytes(of: number.bigEndian) { Array($0) }
  }

  /// The original direction of a flow, which names it: CTA_TUPLE_ORIG.
  static func tuple(of flow: Flow) -> [UInt8] {
    let (source, destination): (UInt16, UInt16) = flow.source.isV6 ? (3, 4) : (1, 2)
    return attribute(
      1 | nested,
      attribute(
        1 | nested, attribute(source, flow.source.bytes) + attribute(destination, flow.destination.bytes))
        + attribute(
          2 | nested,
          attribute(1, [flow.transport.rawValue]) + attribute(2, network(flow.sourcePort))
            + attribute(3, network(flow.destinationPort))))
  }

  private static func send(_ bytes: [UInt8], _ socket: Int32, _ what: String) throws(Failure) {
    guard Glibc.send(socket, bytes, bytes.count, 0) == bytes.count else { throw failure(what, errno) }
  }

  private static func receive(
    _ socket: Int32, _ buffer: inout [UInt8], _ what: String
  ) throws(Failure) -> Int {
    while true {
      let count = recv(socket, &buffer, buffer.count, 0)
      if count > 0 { return count }
      if count < 0, errno == EINTR { continue }
      throw failure(what, count < 0 ? errno : EIO)
    }
  }

  private static func dump(_ socket: Int32, _ found: (Flow) -> Void) throws(Failure) {
    try send(message(get, dumpAll, sequence: 1, family: AF_UNSPEC, []), socket, "list flows")
    var buffer = [UInt8](repeating: 0, count: Limits.readBytes)
    for _ in 0..<Limits.messages {
      let count = try receive(socket, &buffer, "list flows")
      guard try Self.read(buffer[..<count], found) else { return }
    }
    throw failure("list flows", E2BIG)
  }

  /// Reads the messages of one answer; false at the end of the dump.
  static func read(_ bytes: ArraySlice<UInt8>, _ found: (Flow) -> Void) throws(Failure) -> Bool {
    var rest = bytes
    while rest.count >= 16 {
      let start = rest.startIndex
      let length = Int(load(rest, 0, as: UInt32.self))
      let kind = load(rest, 4, as: UInt16.self)
      guard length >= 16, length <= rest.count else { throw failure("read the kernel's answer", EBADMSG) }
      switch kind {
      case 3: return false
      case 2:
        guard length >= 20 else { throw failure("read the kernel's answer", EBADMSG) }
        let code = Int32(bitPattern: load(rest, 16, as: UInt32.self))
        if code != 0 { throw failure("list flows", -code) }
        return false
      default:
        if length > 20, let flow = flow(rest[(start + 20)..<(start + length)]) { found(flow) }
      }
      rest = rest.dropFirst(min(rest.count, (length + 3) & ~3))
    }
    return true
  }

  private static func load<Number: FixedWidthInteger>(
    _ bytes: ArraySlice<UInt8>, _ offset: Int, as: Number.Type
  ) -> Number {
    bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: Number.self) }
  }

  /// The content of one attribute of a level.
  private static func find(_ wanted: UInt16, in bytes: ArraySlice<UInt8>?) -> ArraySlice<UInt8>? {
    guard var rest = bytes else { return nil }
    while rest.count >= 4 {
      let length = Int(load(rest, 0, as: UInt16.self))
      let kind = load(rest, 2, as: UInt16.self) & 0x3FFF
      guard length >= 4, length <= rest.count else { break }
      if kind == wanted { return rest[(rest.startIndex + 4)..<(rest.startIndex + length)] }
      rest = rest.dropFirst(min(rest.count, (length + 3) & ~3))
    }
    return nil
  }

  private static func number<Number: FixedWidthInteger>(
    _ bytes: ArraySlice<UInt8>?, as: Number.Type
  ) -> Number? {
    guard let bytes, bytes.count == MemoryLayout<Number>.size else { return nil }
    return Number(bigEndian: load(bytes, 0, as: Number.self))
  }

  /// Nil for other protocols, and for TCP connections that have ended, which fill most of a busy table.
  private static func flow(_ bytes: ArraySlice<UInt8>) -> Flow? {
    // CTA_PROTOINFO, its TCP part, the state.
    let state = find(1, in: find(1, in: find(4, in: bytes)))?.first ?? 0
    if endedStates.contains(state) { return nil }
    /// - Parameter side: 0 for the source, 1 for the destination.
    func end(_ side: UInt16, of tuple: ArraySlice<UInt8>?) -> (address: IPAddress, port: UInt16)? {
      let addresses = find(1, in: tuple)
      guard let raw = find(1 + side, in: addresses) ?? find(3 + side, in: addresses),
        let address = IPAddress(bytes: raw), let port = number(find(2 + side, in: find(2, in: tuple)), as: UInt16.self)
      else { return nil }
      return (address, port)
    }
    let original = find(1, in: bytes)
    guard let transport = find(1, in: find(2, in: original))?.first.flatMap(Transport.init(rawValue:)),
      let client = end(0, of: original), let asked = end(1, of: original), let server = end(0, of: find(2, in: bytes))
    else { return nil }
    var flow = Flow(
      source: client.address, sourcePort: client.port, destination: asked.address, destinationPort: asked.port,
      replySource: server.address, replySourcePort: server.port)
    (flow.transport, flow.isConnected) = (transport, connectedStates.contains(state))
    return flow
  }

  private static func remove(_ flow: Flow, _ socket: Int32, sequence: UInt32) throws(Failure) {
    try send(
      message(delete, acknowledge, sequence: sequence, family: flow.source.socketFamily, tuple(of: flow)), socket,
      "remove a flow")
    var buffer = [UInt8](repeating: 0, count: 4_096)
    let count = try receive(socket, &buffer, "remove a flow")
    guard count >= 20, load(buffer[...], 4, as: UInt16.self) == 2 else {
      throw failure("remove a flow", EBADMSG)
    }
    let code = Int32(bitPattern: load(buffer[...], 16, as: UInt32.self))
    // One that ended meanwhile is as good as removed.
    if code != 0, code != -ENOENT { throw failure("remove a flow", -code) }
  }
}
