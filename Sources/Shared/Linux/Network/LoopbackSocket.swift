#if canImport(Glibc)
  import Glibc
#endif

/// Sockets of this machine alone, for looking whether somebody listens.
public enum LoopbackSocket {
  /// Calls `body` with 127.0.0.1 and a port in the system's form, `struct sockaddr_in`.
  ///
  /// Its bytes are written one by one: which module declares the struct depends on what else is compiled.
  static func withAddress(_ port: Int, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Int32) -> Int32 {
    var bytes = [UInt8](repeating: 0, count: 16)
    bytes.withUnsafeMutableBytes { bytes in
      bytes.storeBytes(of: UInt16(AF_INET), as: UInt16.self)
      bytes.storeBytes(of: UInt16(truncatingIfNeeded: port).bigEndian, toByteOffset: 2, as: UInt16.self)
      bytes.storeBytes(of: UInt32(0x7F00_0001).bigEndian, toByteOffset: 4, as: UInt32.self)
    }
    return bytes.withUnsafeBytes { bytes in
      body(bytes.baseAddress!.assumingMemoryBound(to: sockaddr.self), socklen_t(bytes.count))
    }
  }

  public static func isFree(_ port: Int) -> Bool {
    let handle = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    guard handle >= 0 else { return true }
    defer { close(handle) }
    var one: Int32 = 1
    setsockopt(handle, SOL_SOCKET, SO_REUSEADDR, &one, socklen_t(MemoryLayout<Int32>.size))
    let bound = LoopbackSocket.withAddress(port) { bind(handle, $0, $1) }
    return bound == 0 || errno != EADDRINUSE
  }
}
