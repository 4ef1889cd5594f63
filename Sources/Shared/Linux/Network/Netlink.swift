import CLinux
import Glibc
import Primitives

/// Asks the kernel for links, addresses and routes, in the network namespace of the calling process.
///
/// Route netlink (rtnetlink(7)) spoken directly: a handful of requests, each acknowledged, cheaper than
/// starting `ip` and without a dependency on it. All fields are in the machine's byte order, addresses
/// apart.
public struct RouteSocket: ~Copyable {
  private let socket: Descriptor
  private var sequence: UInt32 = 0

  public init() throws(SystemError) {
    socket = Descriptor(
      owning: try SystemError.check(clinux_route_socket(), "open a netlink socket"))
  }

  // MARK: Links

  /// The index of a link, or nil if there is none of that name.
  public static func index(of name: String) -> UInt32? {
    let index = if_nametoindex(name)
    return index == 0 ? nil : index
  }

  public mutating func createBridge(_ name: String) throws(SystemError) {
    var message = Message(.newLink, flags: Flag.create | Flag.exclusive)
    message.appendLink()
    message.append(Attribute.linkName, name)
    message.append(Attribute.linkInfo) { $0.append(Attribute.infoKind, "bridge") }
    try send(message, "create bridge \(name)")
  }

  /// Gives a bridge an address of its own, made of its IP address. By itself it has one of its ports', and another one when
  /// that goes: then nobody reaches it until what they remember expires.
  public mutating func setHardwareAddress(of index: UInt32, from address: IPAddress) throws(SystemError) {
    var message = Message(.newLink)
    message.appendLink(index: index)
    message.append(Attribute.linkHardwareAddress, bytes: [0x0A, 0x58] + address.bytes.suffix(4))
    try send(message, "set the hardware address of link \(index)")
  }

  /// Creates a cable: one end here, the other in the network namespace of process `pid`.
  public mutating func createPair(
    _ name: String, peer: String, peerHardwareAddress: [UInt8], mtu: UInt32, inNamespaceOf pid: pid_t
  ) throws(SystemError) {
    var message = Message(.newLink, flags: Flag.create | Flag.exclusive)
    message.appendLink()
    message.append(Attribute.linkName, name)
    message.append(Attribute.linkMTU, mtu)
    message.append(Attribute.linkInfo) { info in
      info.append(Attribute.infoKind, "veth")
      info.append(Attribute.infoData) { data in
        data.append(Attribute.vethPeer) { peerLink in
          peerLink.appendLink()
          peerLink.append(Attribute.linkName, peer)
          peerLink.append(Attribute.linkMTU, mtu)
          peerLink.append(Attribute.linkHardwareAddress, bytes: peerHardwareAddress)
          peerLink.append(Attribute.linkNamespaceOfProcess, UInt32(pid))
        }
      }
    }
    try send(message, "create veth \(name)")
  }

  public mutating func setUp(_ index: UInt32, master: UInt32? = nil) throws(SystemError) {
    var message = Message(.newLink)
    message.appendLink(index: index, flags: UInt32(IFF_UP))
    if let master { message.append(Attribute.linkMaster, master) }
    try send(message, "set link \(index) up")
  }

  public mutating func setMTU(_ mtu: UInt32, of name: String) throws(SystemError) {
    var message = Message(.newLink)
    message.appendLink()
    message.append(Attribute.linkName, name)
    message.append(Attribute.linkMTU, mtu)
    try send(message, "set the MTU of \(name) to \(mtu)")
  }

  /// Lets a bridge send frames back out of the port they came in by.
  ///
  /// Where the kernel's bridge netfilter is on, a packet that a pod sends to a service and that is led to
  /// the pod itself never leaves the bridge: without this it is dropped there.
  public mutating func allowHairpin(_ index: UInt32) throws(SystemError) {
    var message = Message(.setLink)
    message.appendLink(index: index)
    message.body[0] = UInt8(PF_BRIDGE)
    message.append(Attribute.protocolInfo | Attribute.isNested) { port in
      port.append(Attribute.portHairpin, bytes: [1])
    }
    try send(message, "enable hairpin mode on link \(index)")
  }

  /// Removes a link, and with a cable its other end; succeeds if it is gone already.
  public mutating func delete(_ name: String) throws(SystemError) {
    guard let index = Self.index(of: name) else { return }
    var message = Message(.deleteLink)
    message.appendLink(index: index)
    do throws(SystemError) {
      try send(message, "delete link \(name)")
    } catch {
      if error.number != ENODEV { throw error }
    }
  }

  // MARK: Addresses and routes

  /// - Parameter isDeprecated: whether IPv6 avoids it as a source address.
  public mutating func addAddress(
    _ address: IPAddress, prefixLength: Int, to index: UInt32, isDeprecated: Bool = false
  ) throws(SystemError) {
    var message = Message(.newAddress, flags: Flag.create | Flag.replace)
    // IFA_F_NODAD: duplicate address detection would keep an IPv6 address unusable for a second.
    message.body += [address.family, UInt8(prefixLength), address.isV6 ? 2 : 0, 0]
    message.append(raw: index)
    message.append(Attribute.localAddress, bytes: address.bytes)
    message.append(Attribute.address, bytes: address.bytes)
    if isDeprecated, address.isV6 {
      // IFA_CACHEINFO: preferred for no time, valid for ever.
      message.append(6) { for seconds in [0, UInt32.max, 0, 0] { $0.append(raw: seconds) } }
    }
    try send(message, "add address \(address)/\(prefixLength)")
  }

  public mutating func addDefaultRoute(via gateway: IPAddress) throws(SystemError) {
    var message = Message(.newRoute, flags: Flag.create | Flag.replace)
    // Family, lengths of destination and source, TOS, main table, boot protocol, universe, unicast.
    message.body += [gateway.family, 0, 0, 0, 254, 3, 0, 1, 0, 0, 0, 0]
    message.append(Attribute.gateway, bytes: gateway.bytes)
    try send(message, "add the default route via \(gateway)")
  }

  /// Adds or replaces the route to a block of addresses: through a neighbour, or straight out of a link. With both,
  /// the neighbour need not be in a subnet of the link.
  ///
  /// - Parameter isExclusive: fail with EEXIST where there is a route already.
  public mutating func addRoute(
    to block: CIDR, via gateway: IPAddress? = nil, out link: UInt32? = nil,
    isExclusive: Bool = false
  ) throws(SystemError) {
    var message = Message(
      .newRoute, flags: Flag.create | (isExclusive ? Flag.exclusive : Flag.replace))
    let scope: UInt8 = gateway == nil ? 253 : 0
    message.body += [block.address.family, UInt8(block.prefixLength), 0, 0, 254, 3, scope, 1]
    // RTNH_F_ONLINK
    message.append(raw: UInt32(gateway != nil && link != nil ? 4 : 0))
    message.append(Attribute.destination, bytes: block.first.bytes)
    if let gateway { message.append(Attribute.gateway, bytes: gateway.bytes) }
    if let link { message.append(Attribute.outLink, link) }
    try send(message, "add the route to \(block)")
  }

  /// Removes the route to a block through a neighbour, as `addRoute` made it; succeeds if there is none.
  public mutating func deleteRoute(to block: CIDR) throws(SystemError) {
    var message = Message(.deleteRoute)
    message.body += [block.address.family, UInt8(block.prefixLength), 0, 0, 254, 3, 0, 0, 0, 0, 0, 0]
    message.append(Attribute.destination, bytes: block.first.bytes)
    do throws(SystemError) {
      try send(message, "delete the route to \(block)")
    } catch {
      if error.number != ESRCH { throw error }
    }
  }

  // MARK: Messages

  enum Flag {
    static let request: UInt16 = 0x1
    static let acknowledge: UInt16 = 0x4
    static let replace: UInt16 = 0x100
    static let exclusive: UInt16 = 0x200
    static let dump: UInt16 = 0x300
    static let create: UInt16 = 0x400
  }

  enum Attribute {
    static let linkHardwareAddress: UInt16 = 1
    static let linkName: UInt16 = 3
    static let linkMTU: UInt16 = 4
    static let linkMaster: UInt16 = 10
    static let protocolInfo: UInt16 = 12
    static let isNested: UInt16 = 0x8000
    static let portHairpin: UInt16 = 4
    static let linkInfo: UInt16 = 18
    static let linkNamespaceOfProcess: UInt16 = 19
    static let infoKind: UInt16 = 1
    static let infoData: UInt16 = 2
    static let vethPeer: UInt16 = 1
    static let address: UInt16 = 1
    static let localAddress: UInt16 = 2
    static let destination: UInt16 = 1
    static let outLink: UInt16 = 4
    static let gateway: UInt16 = 5
  }

  /// A request behind its 16-byte header.
  struct Message {
    enum Kind: UInt16 {
      case newLink = 16
      case deleteLink = 17
      case setLink = 19
      case newAddress = 20
      case newRoute = 24
      case deleteRoute = 25
      case getRoute = 26
      case newNeighbour = 28
      case deleteNeighbour = 29
    }
    var kind: Kind
    var flags: UInt16
    var body: [UInt8] = []

    init(_ kind: Kind, flags: UInt16 = 0) {
      self.kind = kind
      self.flags = flags | Flag.request | Flag.acknowledge
    }

    mutating func append<Number: FixedWidthInteger>(raw number: Number) {
      withUnsafeBytes(of: number) { body += $0 }
    }

    /// `struct ifinfomsg`: family, padding, type, index, flags, which flags to change.
    mutating func appendLink(index: UInt32 = 0, flags: UInt32 = 0) {
      append(raw: UInt32(0))
      append(raw: index)
      append(raw: flags)
      append(raw: flags)
    }

    mutating func append(_ attribute: UInt16, bytes: [UInt8]) {
      append(raw: UInt16(4 + bytes.count))
      append(raw: attribute)
      body += bytes
      while body.count % 4 != 0 { body.append(0) }
    }

    mutating func append(_ attribute: UInt16, _ text: String) {
      append(attribute, bytes: Array(text.utf8) + [0])
    }

    mutating func append(_ attribute: UInt16, _ number: UInt32) {
      append(attribute, bytes: withUnsafeBytes(of: number) { Array($0) })
    }

    mutating func append(_ attribute: UInt16, nested: (inout Message) -> Void) {
      var inner = Message(kind)
      nested(&inner)
      append(attribute, bytes: inner.body)
    }
  }

  /// - Parameter receive: called with the body of each answer before the acknowledgement.
  mutating func send(
    _ message: Message, _ operation: String, receive: (UnsafeRawBufferPointer) -> Void = { _ in }
  ) throws(SystemError) {
    sequence &+= 1
    var bytes: [UInt8] = []
    withUnsafeBytes(of: UInt32(16 + message.body.count)) { bytes += $0 }
    withUnsafeBytes(of: message.kind.rawValue) { bytes += $0 }
    withUnsafeBytes(of: message.flags) { bytes += $0 }
    withUnsafeBytes(of: sequence) { bytes += $0 }
    bytes += [0, 0, 0, 0]
    bytes += message.body
    let sent = Glibc.send(socket.number, bytes, bytes.count, 0)
    guard sent == bytes.count else { throw SystemError(operation) }

    // The acknowledgement: a header of type NLMSG_ERROR (2) or NLMSG_DONE (3), then the negated errno, zero for none.
    var answer = [UInt8](repeating: 0, count: 8192)
    while true {
      let count = recv(socket.number, &answer, answer.count, 0)
      if count < 0 {
        if errno == EINTR { continue }
        throw SystemError(operation)
      }
      guard count >= 20 else { throw SystemError(operation, number: EIO) }
      let code: Int32? = answer[..<count].withUnsafeBytes { all in
        var rest = all[...]
        while rest.count >= 20, case let length = Int(rest.loadUnaligned(as: UInt32.self)), length >= 20 {
          defer { rest = rest.dropFirst((length + 3) & ~3) }
          guard rest.loadUnaligned(fromByteOffset: 8, as: UInt32.self) == sequence else { continue }
          let body = UnsafeRawBufferPointer(rebasing: rest.prefix(length).dropFirst(16))
          if rest.loadUnaligned(fromByteOffset: 4, as: UInt16.self) <= 3 { return body.loadUnaligned(as: Int32.self) }
          receive(body)
        }
        return nil
      }
      guard let code else { continue }
      if code != 0 { throw SystemError(operation, number: -code) }
      return
    }
  }
}

extension IPAddress {
  var family: UInt8 { UInt8(socketFamily) }
}
