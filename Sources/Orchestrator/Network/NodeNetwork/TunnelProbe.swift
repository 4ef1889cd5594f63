import Glibc
import Linux
import Primitives

/// A ping in a VXLAN packet that is built here, so that it can try an address that the tunnel doesn't use. The pods'
/// traffic stays on its path meanwhile. Source: RFC 7348.
struct TunnelProbe {
  let source: IPAddress
  let target: IPAddress
  let sourceHardwareAddress: [UInt8]
  let targetHardwareAddress: [UInt8]
  /// An ICMP echo request of the family of `source`.
  let request: [UInt8]

  /// The payload of the UDP datagram.
  var bytes: [UInt8] {
    let identifier: [UInt8] = Self.word(Int(NetworkSettings.vxlanID))
    let vxlan: [UInt8] = [0x08, 0, 0, 0, 0] + identifier + [0]
    let etherType: [UInt8] = Self.word(source.isV6 ? 0x86DD : 0x0800)
    return Array([vxlan, targetHardwareAddress, sourceHardwareAddress, etherType, packet].joined())
  }

  private var packet: [UInt8] {
    let addresses: [UInt8] = source.bytes + target.bytes
    let hops: UInt8 = 64
    guard source.isV6 else {
      let fields: [UInt8] = [0, 0, 0x40, 0, hops, UInt8(IPPROTO_ICMP), 0, 0]
      var header: [UInt8] = Array([[0x45, 0], Self.word(20 + request.count), fields, addresses].joined())
      header[10..<12] = Self.checksum(header)[...]
      return header + request
    }
    let length: [UInt8] = Self.word(request.count)
    let transport: UInt8 = UInt8(IPPROTO_ICMPV6)
    var message: [UInt8] = request
    message[2..<4] = [0, 0]
    message[2..<4] = Self.checksum(Array([addresses, length, [0, transport], message].joined()))[...]
    return Array([[0x60, 0, 0, 0], length, [transport, hops], addresses, message].joined())
  }

  /// A datagram that can't be sent counts as lost.
  func send(from local: IPAddress, to remote: IPAddress, port: UInt16) {
    let kind = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let descriptor: Int32 = socket(local.socketFamily, kind, 0)
    guard descriptor >= 0 else { return }
    defer { close(descriptor) }
    guard local.withSocketAddress({ bind(descriptor, $0, $1) }) == 0 else { return }
    let payload: [UInt8] = bytes
    _ = remote.withSocketAddress(port: port) { sendto(descriptor, payload, payload.count, 0, $0, $1) }
  }

  private static func word(_ number: Int) -> [UInt8] { [UInt8(number >> 8 & 0xFF), UInt8(number & 0xFF)] }

  /// Source: RFC 1071.
  private static func checksum(_ bytes: [UInt8]) -> [UInt8] {
    let sum: Int = bytes.enumerated().reduce(0) { $0 + Int($1.element) * ($1.offset.isMultiple(of: 2) ? 256 : 1) }
    return word(0xFFFF - sum % 0xFFFF)
  }
}
