import HTTPServer
import KubeAPI

/// A log as the messages of a WebSocket, for browsers and libraries that stream nothing else.
///
/// The first message is empty: it says that the log begins. Source: Kubernetes, subprotocols of streamed answers.
struct LogSocket: Sendable {
  /// Messages are bytes, unless the client asks for base64.
  private static let base64 = "base64.binary.k8s.io"
  private static let protocols = ["binary.k8s.io", base64]

  private let handshake: WebSocketHandshake
  /// Empty where the client named none.
  private let protocolName: String

  /// - Returns: nil for a request that isn't for a WebSocket.
  /// - Throws: 400 for one that is malformed, 403 for subprotocols that aren't spoken here.
  init?(_ request: HTTPRequest) throws(StatusError) {
    let asked: WebSocketHandshake?
    do throws(WebSocketHandshake.Malformed) {
      asked = try WebSocketHandshake(request)
    } catch {
      throw .badRequest(error.description)
    }
    guard let handshake = asked else { return nil }
    let offers = handshake.offers
    guard let chosen = offers.isEmpty ? "" : offers.first(where: Self.protocols.contains) else {
      throw StatusError(
        code: 403, reason: .forbidden,
        message: "requested protocol(s) are not supported: \(offers); supports \(Self.protocols)")
    }
    self.handshake = handshake
    protocolName = chosen
  }

  /// The answer that sends what comes until it ends, or until the client closes.
  ///
  /// - Parameters:
  ///   - close: lets go of the log.
  ///   - next: the log's next piece; nil at its end.
  func response(
    closing close: @escaping @Sendable () -> Void,
    next: @escaping @Sendable () async throws -> [UInt8]?
  ) -> HTTPResponse {
    let isText = protocolName == Self.base64
    return handshake.response(
      protocolName: protocolName, framing: isText ? .textWebSocket : .webSocket
    ) { client in
      defer { close() }
      await withTaskGroup(of: Void.self) { group in
        group.addTask {
          do {
            try await client.write([])
            while let piece = try await next() {
              try await client.write(isText ? Array(Base64.encode(piece).utf8) : piece)
            }
          } catch {
            // Either end has gone; the client sees the connection close.
          }
        }
        group.addTask {
          // Clients have nothing to say, but that they go.
          while (try? await client.read()) != nil {}
        }
        await group.next()
        client.closeAfterDelivery()
        group.cancelAll()
      }
    }
  }
}
