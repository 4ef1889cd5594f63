import Crypto
import Foundation

/// A client's request for a WebSocket, and the answer that gives it one. Source: RFC 6455, section 4.2.
///
/// Which of the client's subprotocols is spoken is for the caller to choose.
public struct WebSocketHandshake: Sendable {
  /// Why a client that wants a WebSocket can't have one.
  public struct Malformed: Error, CustomStringConvertible {
    public var description: String { "a WebSocket needs Sec-WebSocket-Key and Sec-WebSocket-Version: 13" }
  }

  /// The subprotocols that the client speaks, in its order; empty where it names none.
  public let offers: [String]
  /// The answer to the client's key.
  private let accept: String

  /// - Returns: nil for a request that isn't for a WebSocket.
  public init?(_ request: HTTPRequest) throws(Malformed) {
    let fields = request.fields
    guard fields["Upgrade"]?.lowercased() == "websocket" else { return nil }
    guard let key = fields["Sec-WebSocket-Key"], fields["Sec-WebSocket-Version"] == "13" else {
      throw Malformed()
    }
    offers = fields.elements(of: "Sec-WebSocket-Protocol")
    let text = key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
    accept = Data(Insecure.SHA1.hash(data: Data(text.utf8))).base64EncodedString()
  }

  /// The answer that hands the connection over.
  ///
  /// - Parameter protocolName: what was agreed on. Empty for none: a client that named none must not be given one.
  public func response(
    protocolName: String, framing: HTTPResponse.Framing = .webSocket,
    _ serve: @escaping @Sendable (ByteStream) async -> Void
  ) -> HTTPResponse {
    var fields: HTTPFields = [
      "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Accept": accept,
    ]
    if !protocolName.isEmpty { fields["Sec-WebSocket-Protocol"] = protocolName }
    return HTTPResponse(status: 101, fields: fields, body: .upgrade(framing, serve))
  }
}
