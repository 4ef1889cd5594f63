import Glibc
import KubeClient
import Linux
import Primitives

/// The UDP socket by which a restored machine asks the replaced ones to look at it. They may not know its address.
///
/// The socket has the number of the API's port. A datagram proves nothing, and gets no reply: the receiver only asks
/// the sender's API server for its claim, over TLS.
final class Doorbell: Sendable {
  private static let message: [UInt8] = Array("martlet history\n".utf8)
  /// Takes the place of `message`, at the same length, while a restore's first start decides whether to go ahead.
  private static let deciding: [UInt8] = Array("martlet restore\n".utf8)
  /// The most datagrams that one look reads, and the most callers that it returns.
  private static let most: (datagrams: Int, callers: Int) = (1_024, 8)

  private let socket: Descriptor

  /// Nil if the port is taken.
  init?(address: IPAddress, port: Int) {
    let flags: Int32 = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
    let number: Int32 = Glibc.socket(address.socketFamily, flags, 0)
    guard number >= 0 else { return nil }
    guard address.withSocketAddress(port: UInt16(port), { bind(number, $0, $1) }) == 0 else {
      close(number)
      return nil
    }
    socket = Descriptor(owning: number)
  }

  func ring(_ url: String, isDeciding: Bool) {
    guard let server = Kubeconfig.Server(url: url), let address = IPAddress(server.host),
      let port = UInt16(exactly: server.port)
    else { return }
    let (number, message): (Int32, [UInt8]) = (socket.number, isDeciding ? Self.deciding : Self.message)
    _ = address.withSocketAddress(port: port) { sendto(number, message, message.count, 0, $0, $1) }
  }

  /// The API servers of the machines that have rung since the last look, and whether each was still deciding.
  func calls() -> [String: Bool] {
    var calls: [String: Bool] = [:]
    var bytes: [UInt8] = [UInt8](repeating: 0, count: Self.message.count)
    let number: Int32 = socket.number
    for _ in 0..<Self.most.datagrams {
      // An IPv6 address has room for both families, and the port lies at the same offset in both.
      let isRead: Bool = IPAddress(0, isV6: true).withSocketAddress { place, size in
        var size: socklen_t = size
        let count: Int = recvfrom(number, &bytes, Self.message.count, 0, place, &size)
        if count == Self.message.count, [Self.message, Self.deciding].contains(bytes),
          let address = IPAddress(socketAddress: place)
        {
          let port: UInt16 = UnsafeRawPointer(place).load(fromByteOffset: 2, as: UInt16.self).bigEndian
          calls["https://\(address.urlHost):\(port)"] = bytes == Self.deciding
        }
        return count >= 0
      }
      if !isRead { break }
    }
    return Dictionary(uniqueKeysWithValues: calls.shuffled().prefix(Self.most.callers).map { ($0.key, $0.value) })
  }
}
