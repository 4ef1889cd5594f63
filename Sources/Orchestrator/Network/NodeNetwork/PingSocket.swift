import Glibc
import Linux
import Primitives

/// Sends ICMP echo requests from one address, and collects the replies. Never blocks.
///
/// Behind the ICMP header come a secret of 4 bytes, a token of 8, and padding. The kernel discards packets without the
/// secret, so a flood of other ICMP can't push replies out of the buffer.
public final class PingSocket {
  /// Holds a tick's probes at full size, also while they wait for ARP.
  private static let bufferBytes: Int32 = 4 << 20
  private static let messageBytes: Int = 20

  private let descriptor: Int32
  private let isV6: Bool
  private let secret: UInt32 = .random(in: 0 ... .max)

  public init(source: IPAddress) throws(SystemError) {
    isV6 = source.isV6
    let kind = Int32(SOCK_RAW.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    descriptor = socket(source.socketFamily, kind, Int32(isV6 ? IPPROTO_ICMPV6 : IPPROTO_ICMP))
    guard descriptor >= 0, source.withSocketAddress({ bind(descriptor, $0, $1) }) == 0 else {
      throw SystemError("open an ICMP socket at", "\(source)")
    }
    set(SOL_SOCKET, SO_RCVBUFFORCE, Self.bufferBytes)
    set(SOL_SOCKET, SO_SNDBUFFORCE, Self.bufferBytes)
    // Never fragment, and ignore the path MTU that the kernel remembers.
    set(Int32(isV6 ? IPPROTO_IPV6 : IPPROTO_IP), isV6 ? IPV6_MTU_DISCOVER : IP_MTU_DISCOVER, IP_PMTUDISC_PROBE)
    // Classic BPF: load the word, compare it, accept the packet's beginning or nothing.
    let program: [(UInt16, UInt8, UInt8, UInt32)] = [
      (0x20, 0, 0, UInt32(headerBytes + 8)), (0x15, 0, 1, secret), (0x06, 0, 0, 64), (0x06, 0, 0, 0),
    ]
    program.withUnsafeBufferPointer { set(SOL_SOCKET, SO_ATTACH_FILTER, (UInt16($0.count), $0.baseAddress)) }
  }

  deinit { close(descriptor) }

  /// A raw IPv4 socket receives the IP header too.
  private var headerBytes: Int { isV6 ? 0 : 20 }

  /// A packet that can't be sent counts as lost.
  ///
  /// - Parameter size: the minimum size of the whole IP packet.
  public func send(_ token: UInt64, to target: IPAddress, size: Int) {
    let packet: [UInt8] = request(token, size: size)
    _ = target.withSocketAddress { sendto(descriptor, packet, packet.count, 0, $0, $1) }
  }

  /// The ICMP message whose reply this socket receives.
  func request(_ token: UInt64, size: Int) -> [UInt8] {
    var packet = [UInt8](repeating: 0, count: max(size - (isV6 ? 40 : 20), Self.messageBytes))
    packet.withUnsafeMutableBytes { bytes in
      bytes[0] = isV6 ? 128 : 8
      bytes.storeBytes(of: secret.bigEndian, toByteOffset: 8, as: UInt32.self)
      bytes.storeBytes(of: token, toByteOffset: 12, as: UInt64.self)
      // RFC 1071. For IPv6 the kernel overwrites it.
      let sum = (0..<Self.messageBytes / 2).reduce(0) { $0 + Int(bytes.load(fromByteOffset: 2 * $1, as: UInt16.self)) }
      bytes.storeBytes(of: ~UInt16(sum % 0xFFFF), toByteOffset: 2, as: UInt16.self)
    }
    return packet
  }

  /// The tokens of the replies that have arrived, at most `limit`.
  public func receive(limit: Int) -> [UInt64] {
    var tokens: [UInt64] = []
    var packet = [UInt8](repeating: 0, count: headerBytes + Self.messageBytes)
    for _ in 0..<limit {
      let count = recv(descriptor, &packet, packet.count, 0)
      if count < 0 { break }
      guard count == packet.count, packet[headerBytes] == (isV6 ? 129 : 0) else { continue }
      tokens.append(packet.suffix(8).withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) })
    }
    return tokens
  }

  private func set<Option>(_ level: Int32, _ name: Int32, _ value: Option) {
    _ = withUnsafeBytes(of: value) { setsockopt(descriptor, level, name, $0.baseAddress, socklen_t($0.count)) }
  }
}
