import HTTPServer
import KubeAPI
import KubeClient
import SPDY

/// Serves the WebSocket protocols that a kubelet doesn't speak, by speaking SPDY to it, as kube-apiserver does.
///
/// Martlet's nodes speak them themselves. Source: Kubernetes, KEP-4006, "Transition from SPDY to WebSockets".
struct StreamTranslation: Sendable {
  private static let command = "v5.channel.k8s.io"
  private static let tunnel = "SPDY/3.1+portforward.k8s.io"
  /// A stream's type, by the number of its channel in a WebSocket.
  private static let streamTypes = ["stdin", "stdout", "stderr", "error", "resize"]
  /// The channel on which a client signals that it has closed another channel.
  private static let closing: UInt8 = 255

  private let handshake: WebSocketHandshake
  /// The channels of a command; none for forwarded ports.
  private let channels: [UInt8]

  /// - Returns: nil for a request that a kubelet understands as it is.
  init?(_ request: HTTPRequest, _ options: Value, subresource: String) {
    let isTunnel = subresource == "portforward"
    guard let handshake = try? WebSocketHandshake(request),
      handshake.offers.contains(isTunnel ? Self.tunnel : Self.command)
    else { return nil }
    self.handshake = handshake
    let hasTerminal = options["tty"] == true
    let isWanted = [
      options["stdin"] == true, options["stdout"] == true, options["stderr"] == true && !hasTerminal, true, hasTerminal,
    ]
    channels = isTunnel ? [] : isWanted.indices.filter { isWanted[$0] }.map { UInt8($0) }
  }

  /// The headers of the upgrade request to the kubelet.
  var fields: HTTPFields {
    ["Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": channels.isEmpty ? "portforward.k8s.io" : "v4.channel.k8s.io"]
  }

  /// The response to the client, once the kubelet has accepted the upgrade.
  func response(from node: ByteStream) -> HTTPResponse {
    handshake.response(protocolName: channels.isEmpty ? Self.tunnel : Self.command) { client in
      // In a tunnel the messages carry SPDY's own bytes.
      if channels.isEmpty { return await ByteStream.join(client, node) }
      try? await translate(client, SPDYConnection(node))
      node.close()
    }
  }

  /// Clients' streams have odd numbers.
  private static func stream(of channel: UInt8) -> UInt32 { UInt32(channel) * 2 + 1 }

  private func translate(_ client: ByteStream, _ node: SPDYConnection) async throws {
    for channel in channels {
      try await node.open(
        Self.stream(of: channel), [SPDYHeader(name: "streamtype", value: Self.streamTypes[Int(channel)])])
    }
    let (opened, open) = AsyncStream.makeStream(of: Void.self)
    await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        for await _ in opened {}
        try await passInput(from: client, to: node)
      }
      group.addTask {
        // An empty message on the first channel that the client reads signals that the streams are ready.
        try await client.write([channels.first { $0 > 0 } ?? 3])
        var unaccepted = Set(channels.map(Self.stream))
        while let event = try await node.next(), event != .goAway {
          if case .accepted(let id) = event, unaccepted.remove(id) != nil, unaccepted.isEmpty { open.finish() }
          if case .data(let id, let bytes, _) = event, !bytes.isEmpty,
            let channel = channels.first(where: { Self.stream(of: $0) == id })
          {
            try await client.write([channel] + bytes)
          }
        }
      }
      _ = await group.nextResult()
      // Cancellation would close both connections at once.
      client.closeAfterDelivery()
      node.closeAfterDelivery()
      group.cancelAll()
    }
  }

  /// Returns when the client disconnects. A failed write to the node is ignored, because the node's output must still
  /// be delivered.
  private func passInput(from client: ByteStream, to node: SPDYConnection) async throws {
    while let message = try await client.read() {
      guard message.count > 1 else { continue }
      let isClosing = message[0] == Self.closing
      let channel = message[isClosing ? 1 : 0]
      guard channels.contains(channel), channel == 0 || channel == 4 else { continue }
      if isClosing {
        try? await node.send(SPDYWriter.data(Self.stream(of: channel), [], isLast: true))
      } else {
        try? await node.send(Array(message.dropFirst()), on: Self.stream(of: channel))
      }
    }
  }
}
