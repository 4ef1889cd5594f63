import HTTPServer

/// Connections to a pod's ports over a WebSocket, as Kubernetes' client libraries ask for them.
///
/// The request names the ports. The one at place *n* has two channels: 2*n* for its data, 2*n* + 1 for what goes
/// wrong. On each the port's number comes first, its low byte before its high one. Every port is connected to once;
/// the WebSocket ends with the last connection. Source: Kubernetes, `v4.channel.k8s.io` of port-forward.
struct PortChannels: Sendable {
  /// A client that names no protocol speaks the first of these.
  static let protocols: [String] = ["v4.channel.k8s.io", "v4.base64.channel.k8s.io", ""]

  enum Limits {
    /// Ports of one request: a channel's number is a byte.
    static let ports = 127
  }

  let forwarder: PortForwarder
  let ports: [UInt16]
  private let coding: ChannelCoding

  /// Reads the ports that a request names: `port=80,443`, or the item several times.
  ///
  /// - Returns: nil where it names none, too many, or something else.
  init?(_ items: [String], _ forwarder: PortForwarder, protocolName: String) {
    let texts = items.flatMap { $0.split(separator: ",") }
    ports = texts.compactMap { UInt16($0) }.filter { $0 > 0 }
    guard ports.count == texts.count, (1...Limits.ports).contains(ports.count) else { return nil }
    self.forwarder = forwarder
    coding = ChannelCoding(protocolName: protocolName)
  }

  /// Serves until the client goes, or all connections have ended.
  func run(_ stream: ByteStream) async {
    var connections: [ByteStream?] = []
    do {
      for (index, port) in ports.enumerated() {
        let number = [UInt8(port & 0xFF), UInt8(port >> 8)]
        try await stream.write(coding.encode(UInt8(2 * index), number))
        try await stream.write(coding.encode(UInt8(2 * index + 1), number))
      }
      for (index, port) in ports.enumerated() {
        switch await forwarder.connect(port) {
        case .success(let connection): connections.append(connection)
        case .failure(let refusal):
          connections.append(nil)
          try await stream.write(coding.encode(UInt8(2 * index + 1), Array(refusal.message.utf8)))
        }
      }
    } catch {
      // The client has gone.
      for connection in connections { connection?.close() }
      return stream.close()
    }
    let opened = connections
    await withTaskGroup(of: Bool.self) { group in
      for (index, connection) in opened.enumerated() {
        guard let connection else { continue }
        group.addTask {
          await pump(from: connection, channel: UInt8(2 * index), to: stream)
          return false
        }
      }
      group.addTask {
        await distribute(stream, opened)
        return true
      }
      var open = opened.count { $0 != nil }
      while open > 0, let isClientGone = await group.next(), !isClientGone { open -= 1 }
      for connection in opened { connection?.close() }
      stream.closeAfterDelivery()
      group.cancelAll()
    }
  }

  /// Hands on what a port sends, until it has ended.
  private func pump(
    from connection: ByteStream, channel: UInt8, to stream: ByteStream
  ) async {
    do {
      while let bytes = try await connection.read() {
        for start in stride(from: 0, to: bytes.count, by: PortForwarder.Limits.pieceBytes) {
          let end = min(start + PortForwarder.Limits.pieceBytes, bytes.count)
          try await stream.write(coding.encode(channel, Array(bytes[start..<end])))
        }
      }
    } catch {
      // Broken or ended is the same to the client: a channel can't say more.
    }
  }

  /// Hands on what the client sends, until it goes.
  private func distribute(_ stream: ByteStream, _ connections: [ByteStream?]) async {
    do {
      while let message = try await stream.read() {
        guard let (channel, bytes) = coding.decode(message), channel % 2 == 0, channel / 2 < connections.count,
          !bytes.isEmpty
        else { continue }
        // A port that takes no more is no reason to end the others.
        try? await connections[Int(channel / 2)]?.write(bytes)
      }
    } catch {
      // A broken connection and a closed one mean the same here.
    }
  }
}
