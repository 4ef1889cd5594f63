import Linux
import Primitives

/// The kernel's list of the TCP sockets in a network namespace.
struct TCPTable {
  struct Socket {
    enum State: Substring {
      case established = "01"
      case listening = "0A"
    }

    let state: State
    let address: IPAddress
    let port: Int
    /// The other end's address; nil if there is none.
    let remote: IPAddress?
    let inode: Substring
  }

  /// The read limit for a table: enough for more than a million sockets.
  private static let tableBytes: Int = 256 << 20

  /// The sockets that listen or are connected.
  let sockets: [Socket]

  /// - Parameter process: the folder in `/proc` of a process in the namespace.
  init(of process: String) {
    let tables: [UInt8] = ["tcp", "tcp6"].flatMap {
      (try? Disk.read("\(process)/net/\($0)", limit: Self.tableBytes)) ?? []
    }
    self.init(text: String(decoding: tables, as: UTF8.self))
  }

  /// - Parameter text: the lines of `/proc/net/tcp` and `tcp6`.
  init(text: String) {
    sockets = text.split(separator: "\n").compactMap { line in
      let fields: [Substring] = line.split(separator: " ")
      guard fields.count > 9, let state = Socket.State(rawValue: fields[3]), let local = Self.end(fields[1]) else {
        return nil
      }
      return Socket(
        state: state, address: local.address, port: local.port,
        remote: state == .established ? Self.end(fields[2])?.address : nil, inode: fields[9])
    }
  }

  private static func end(_ field: Substring) -> (address: IPAddress, port: Int)? {
    let parts: [Substring] = field.split(separator: ":")
    guard parts.count == 2, let port = Int(parts[1], radix: 16) else { return nil }
    // An address consists of words of 32 bits, each in the machine's byte order.
    let bytes: [UInt8] = stride(from: 0, to: parts[0].count, by: 8).flatMap { offset in
      withUnsafeBytes(of: UInt32(parts[0].dropFirst(offset).prefix(8), radix: 16) ?? 0) { Array($0) }
    }
    return IPAddress(bytes: bytes).map { ($0, port) }
  }
}

extension TCPTable.Socket {
  /// Whether the socket's own end is one of the endpoints, or occupies one. Blocks while it resolves host names.
  func isAt(_ endpoints: [Endpoint]) -> Bool {
    endpoints.contains { endpoint in
      guard endpoint.port == port else { return false }
      var bound: Endpoint = endpoint
      bound.host = address.description
      bound.url = ""
      return bound.isAnyAddress || endpoint.isAnyAddress || Endpoint.areEquivalent([bound], [endpoint])
    }
  }
}
