import Glibc
import NIOCore

/// Who owns a TCP socket of this network namespace, as the kernel reports it to any user. Source: sock_diag(7).
public struct TCPSocketOwner: Equatable, Sendable {
  public var user: uid_t
  /// The number in the link `socket:[…]` of `/proc/PID/fd`.
  public var inode: UInt32
  /// The inode of the cgroup (version 2) in which the socket was created; nil before Linux 5.9.
  public var cgroup: UInt64?

  private static let netlinkSockDiag: Int32 = 4
  private static let sockDiagByFamily: UInt16 = 20
  private static let cgroupAttribute: UInt16 = 21
  private static let listenState: UInt8 = 10
  /// Sizes of `nlmsghdr`, `inet_diag_req_v2` and `inet_diag_msg`.
  private static let headerBytes: Int = 16
  private static let requestBytes: Int = 56
  private static let answerBytes: Int = 72

  /// Looks up the socket that is bound to `address` and connected to `peer`; without a peer, the one that listens.
  ///
  /// - Returns: nil if there is none, or if its process has closed it.
  public static func find(_ address: SocketAddress, peer: SocketAddress?) throws(IOError) -> TCPSocketOwner? {
    guard let request = request(address, peer) else { return nil }
    let netlink = socket(AF_NETLINK, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), netlinkSockDiag)
    guard netlink >= 0 else { throw IOError(errnoCode: errno, reason: "sock_diag: socket") }
    defer { close(netlink) }
    guard request.withUnsafeReadableBytes({ send(netlink, $0.baseAddress, $0.count, 0) }) >= 0 else {
      throw IOError(errnoCode: errno, reason: "sock_diag: send")
    }
    // The kernel has answered when `send` returns.
    var answer = [UInt8](repeating: 0, count: 4_096)
    let count = recv(netlink, &answer, answer.count, Int32(MSG_DONTWAIT))
    guard count >= 0 else { throw IOError(errnoCode: errno, reason: "sock_diag: recv") }
    return owner(in: ByteBuffer(bytes: answer[..<count]), isListener: peer == nil)
  }

  private static func request(_ address: SocketAddress, _ peer: SocketAddress?) -> ByteBuffer? {
    guard let port = address.port else { return nil }
    var request = ByteBuffer()
    request.writeInteger(UInt32(headerBytes + requestBytes), endianness: .host)
    request.writeInteger(sockDiagByFamily, endianness: .host)
    request.writeInteger(UInt16(1), endianness: .host)  // NLM_F_REQUEST
    request.writeRepeatingByte(0, count: 8)  // sequence number and sender
    request.writeBytes([UInt8(address.protocol.rawValue), UInt8(IPPROTO_TCP), 0, 0])
    request.writeInteger(UInt32.max)  // all states
    request.writeInteger(UInt16(port))
    request.writeInteger(UInt16(peer?.port ?? 0))
    request.writeBytes(bytes(of: address) + bytes(of: peer))
    request.writeInteger(UInt32(0))  // any interface
    request.writeInteger(UInt64.max)  // INET_DIAG_NOCOOKIE
    return request
  }

  /// Sixteen bytes in network order.
  private static func bytes(of address: SocketAddress?) -> [UInt8] {
    switch address {
    case .v4(let ip)?: withUnsafeBytes(of: ip.address.sin_addr) { Array($0) } + [UInt8](repeating: 0, count: 12)
    case .v6(let ip)?: withUnsafeBytes(of: ip.address.sin6_addr) { Array($0) }
    case .unixDomainSocket?, nil: [UInt8](repeating: 0, count: 16)
    }
  }

  private static func owner(in answer: ByteBuffer, isListener: Bool) -> TCPSocketOwner? {
    func number<Number: FixedWidthInteger>(at offset: Int) -> Number? {
      answer.getInteger(at: offset, endianness: .host)
    }
    guard number(at: 4) == sockDiagByFamily, let state: UInt8 = number(at: headerBytes + 1),
      let user: UInt32 = number(at: headerBytes + 64), let inode: UInt32 = number(at: headerBytes + 68)
    else { return nil }
    // For a connection that it doesn't have, the kernel reports the listener at that address. For a socket that was
    // closed it reports no inode and the user 0.
    guard (state == listenState) == isListener, inode != 0 else { return nil }
    var owner = TCPSocketOwner(user: user, inode: inode)
    var offset = headerBytes + answerBytes
    while let length: UInt16 = number(at: offset), length >= 4 {
      if number(at: offset + 2) == cgroupAttribute { owner.cgroup = number(at: offset + 4) }
      offset += (Int(length) + 3) & ~3
    }
    return owner
  }
}
