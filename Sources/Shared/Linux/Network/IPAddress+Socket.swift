import Glibc
import Primitives

extension IPAddress {
  /// `AF_INET` or `AF_INET6`.
  public var socketFamily: Int32 { isV6 ? AF_INET6 : AF_INET }

  /// Nil unless the address family is `AF_INET` or `AF_INET6`.
  public init?(socketAddress: UnsafePointer<sockaddr>) {
    let start = UnsafeRawPointer(socketAddress)
    switch Int32(socketAddress.pointee.sa_family) {
    case AF_INET: self.init(bytes: UnsafeRawBufferPointer(start: start + 4, count: 4))
    case AF_INET6: self.init(bytes: UnsafeRawBufferPointer(start: start + 8, count: 16))
    default: return nil
    }
  }

  /// Lends a `sockaddr_in` or `sockaddr_in6` to `body`, which may overwrite it.
  public func withSocketAddress<Result>(
    port: UInt16 = 0, _ body: (UnsafeMutablePointer<sockaddr>, socklen_t) -> Result
  ) -> Result {
    // Both structures begin with family and port.
    var storage = sockaddr_in6()
    (storage.sin6_family, storage.sin6_port) = (sa_family_t(socketFamily), port.bigEndian)
    return withUnsafeMutablePointer(to: &storage) {
      (UnsafeMutableRawPointer($0) + (isV6 ? 8 : 4)).copyMemory(from: bytes, byteCount: bitWidth / 8)
      return $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, isV6 ? 28 : 16) }
    }
  }
}
