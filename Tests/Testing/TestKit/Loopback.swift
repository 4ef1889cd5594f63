import Foundation
import Synchronization

#if canImport(Glibc)
  import Glibc
#endif

/// A raw TCP connection to a port of this machine, for bytes that no client library would send.
public final class LoopbackConnection {
  private let handle: Int32

  /// - Parameter host: an IPv4 address, for a server in one of the test's network namespaces.
  public init(host: String = "127.0.0.1", port: Int) throws {
    handle = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = Loopback.address(port)
    address.sin_addr.s_addr = inet_addr(host)
    let status = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        connect(handle, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    // From here on `deinit` runs, and closes, when this throws, too.
    guard status == 0 else {
      throw ProgramError("cannot connect to port \(port): \(String(cString: strerror(errno)))")
    }
  }

  deinit { close(handle) }

  /// Sends what the other side takes; false once it has closed the connection.
  @discardableResult
  public func send(_ bytes: [UInt8]) -> Bool {
    var sent = 0
    while sent < bytes.count {
      let count = bytes[sent...].withUnsafeBytes {
        Glibc.send(handle, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
      }
      guard count > 0 else { return false }
      sent += count
    }
    return true
  }

  @discardableResult
  public func send(_ text: String) -> Bool { send(Array(text.utf8)) }

  /// Tells the other side that nothing more is sent; its answer can still be received.
  public func finishSending() { _ = shutdown(handle, Int32(SHUT_WR)) }

  /// Everything that arrives until the other side closes or the time runs out.
  public func receiveAll(seconds: Double) -> (bytes: [UInt8], isClosed: Bool) {
    var result: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 16_384)
    let end = DispatchTime.now().uptimeNanoseconds + UInt64(seconds * 1e9)
    while true {
      let now = DispatchTime.now().uptimeNanoseconds
      guard now < end else { return (result, false) }
      var poll = pollfd(fd: handle, events: Int16(POLLIN), revents: 0)
      guard Glibc.poll(&poll, 1, Int32((end - now) / 1_000_000) + 1) > 0 else {
        return (result, false)
      }
      let count = recv(handle, &buffer, buffer.count, 0)
      guard count > 0 else { return (result, true) }
      result.append(contentsOf: buffer.prefix(count))
    }
  }
}

/// Ports and HTTP on this machine.
public enum Loopback {
  /// The ports that were given out: none is given twice, since its taker may not have bound it yet.
  private static let given = Mutex<Set<Int>>([])
  /// Where this process takes its ports from: whoever else runs tests on the machine takes them elsewhere.
  private static let range: Range<Int> = {
    let size = 4_000
    for start in stride(from: 20_000, to: 32_000, by: size) {
      // Held until the process ends.
      let file = open("/tmp/martlet-ports-\(start)", O_RDWR | O_CREAT | O_CLOEXEC, 0o666)
      if file >= 0, flock(file, LOCK_EX | LOCK_NB) == 0 { return start..<(start + size) }
      if file >= 0 { close(file) }
    }
    return 20_000..<32_000
  }()

  /// A port that nothing listens on. It lies below the range from which the kernel gives ports to outgoing
  /// connections, so that a member that was killed finds its port free when it comes back.
  public static func freePort() throws -> Int { try freePorts(inARow: 1) }

  /// The first of `count` neighbouring ports like that, all of them the caller's.
  public static func freePorts(inARow count: Int) throws -> Int {
    for _ in 0..<500 {
      let first = Int.random(in: range.lowerBound...(range.upperBound - count))
      let ports = first..<(first + count)
      let isNew = given.withLock { given in
        guard given.isDisjoint(with: ports) else { return false }
        given.formUnion(ports)
        return true
      }
      if isNew, ports.allSatisfy(isFree) { return first }
    }
    throw ProgramError("no \(count) free ports in a row in \(range)")
  }

  private static func isFree(_ port: Int) -> Bool {
    let handle = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(handle) }
    var address = address(port)
    return withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(handle, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
      }
    }
  }

  /// The answer to a GET, head and body, or nil if there was none.
  public static func get(host: String = "127.0.0.1", port: Int, path: String, seconds: Double = 20) -> String? {
    guard let connection = try? LoopbackConnection(host: host, port: port) else { return nil }
    connection.send("GET \(path) HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
    let answer = connection.receiveAll(seconds: seconds)
    return answer.bytes.isEmpty ? nil : String(decoding: answer.bytes, as: UTF8.self)
  }

  static func address(_ port: Int) -> sockaddr_in {
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = in_port_t(UInt16(port).bigEndian)
    address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
    return address
  }
}
