import Foundation
import Glibc
import Linux

// The socket `move.sock` in a member's data directory. Only the member's user and root can connect.
//
// The member sends its `MoveStatus` as a packet of JSON whenever that changes. A command asks for the cut-over by one
// packet with the attempt's number (u32, little-endian), and withdraws by closing the connection. So a command that is
// killed leaves no request behind. A second u32 may follow: etcd's election timeout in milliseconds, or zero.

/// The member's end of the socket. No method blocks.
final class MoveSocket {
  private struct Connection {
    var descriptor: CInt
    var attempt: UInt32?
    var sent: MoveStatus?
  }

  private let listener: CInt
  private let path: String
  private var connections: [Connection] = []
  /// etcd's election timeout, from the most recent request.
  private(set) var etcdElectionTimeout: Duration?

  init(directory: String) throws {
    path = "\(directory)/\(socketName)"
    unlink(path)
    listener = try openSocket(in: directory, flags: CInt(SOCK_NONBLOCK.rawValue)) { [path] descriptor, address, size in
      bind(descriptor, address, size) == 0 && chmod(path, 0o600) == 0 && listen(descriptor, 16) == 0
    }
  }

  var hasConnections: Bool { !connections.isEmpty }

  func isRequested(attempt: UInt32) -> Bool { connections.contains { $0.attempt == attempt } }

  /// Accepts connections, reads their requests, and sends the status to each connection.
  func exchange(_ status: MoveStatus) {
    while connections.count < MoveLimits.connections, case let descriptor = accept(listener, nil, nil), descriptor >= 0
    {
      connections.append(Connection(descriptor: descriptor))
    }
    connections = connections.compactMap { connection in
      var connection = connection
      var request: [UInt32] = [0, 0]
      let count = recv(connection.descriptor, &request, 8, CInt(MSG_DONTWAIT))
      guard count == 4 || count == 8 || count < 0 && (errno == EAGAIN || errno == EINTR) else {
        Glibc.close(connection.descriptor)
        return nil
      }
      if count > 0 {
        connection.attempt = UInt32(littleEndian: request[0])
        etcdElectionTimeout = request[1] == 0 ? nil : .milliseconds(UInt32(littleEndian: request[1]))
      }
      if connection.sent != status, let packet = try? Array(JSONEncoder().encode(status)),
        send(connection.descriptor, packet, packet.count, CInt(MSG_DONTWAIT | MSG_NOSIGNAL)) > 0
      {
        connection.sent = status
      }
      return connection
    }
  }

  func close() {
    unlink(path)
    for descriptor in [listener] + connections.map(\.descriptor) { Glibc.close(descriptor) }
    connections = []
  }
}

/// The CLI command's end of the socket. Its methods block.
public final class MoveConnection {
  private let descriptor: CInt

  public init(directory: String) throws {
    descriptor = try openSocket(in: directory, flags: 0) { connect($0, $1, $2) == 0 }
  }

  deinit { close(descriptor) }

  /// The member's process ID; zero if it is outside this PID namespace.
  public var processID: Int32 {
    // The first field of `struct ucred`.
    var id: Int32 = 0
    var size = socklen_t(MemoryLayout<Int32>.size)
    getsockopt(descriptor, SOL_SOCKET, SO_PEERCRED, &id, &size)
    return id
  }

  /// Asks for the cut-over, for as long as this connection lives.
  public func requestCutOver(attempt: UInt32, etcdElectionMilliseconds: UInt32 = 0) {
    let packet = [attempt.littleEndian, etcdElectionMilliseconds.littleEndian]
    // If the member is gone, `nextStatus` says so.
    _ = send(descriptor, packet, 8, CInt(MSG_NOSIGNAL))
  }

  /// Nil when the member has closed the connection.
  public func nextStatus() throws -> MoveStatus? {
    var packet = [UInt8](repeating: 0, count: 64 << 10)
    var count: Int
    repeat { count = recv(descriptor, &packet, packet.count, 0) } while count < 0 && errno == EINTR
    return count > 0 ? try JSONDecoder().decode(MoveStatus.self, from: Data(packet[..<count])) : nil
  }
}

private let socketName: String = "move.sock"

/// - Parameter attach: binds or connects; false leaves the cause in `errno`.
private func openSocket(
  in directory: String, flags: CInt, _ attach: (CInt, UnsafePointer<sockaddr>, socklen_t) -> Bool
) throws -> CInt {
  func failure() -> MoveFailure { MoveFailure("\(directory)/\(socketName): \(String(cString: strerror(errno)))") }
  let folder = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
  guard folder >= 0 else { throw failure() }
  defer { close(folder) }
  let descriptor = socket(AF_UNIX, CInt(SOCK_SEQPACKET.rawValue | SOCK_CLOEXEC.rawValue) | flags, 0)
  guard descriptor >= 0 else { throw failure() }
  // The directory's own path may be too long for a socket's address.
  guard UnixSocket.withAddress("/proc/self/fd/\(folder)/\(socketName)", { attach(descriptor, $0, $1) }) == true else {
    defer { close(descriptor) }
    throw failure()
  }
  return descriptor
}
