import Foundation
import HTTPServer
import KubeAPI
import PKI

/// A bearer token among a WebSocket's subprotocols, the only header that a browser lets a page set.
///
///     new WebSocket(url, ["base64url.bearer.authorization.k8s.io." + token, "base64.binary.k8s.io"])
enum WebSocketToken {
  private static let field = "Sec-WebSocket-Protocol"
  private static let prefix = "base64url.bearer.authorization.k8s.io."

  /// Makes such a token the request's `Authorization`, unless it has one. The token leaves the subprotocols: it is
  /// neither echoed nor passed on to a node.
  ///
  /// - Throws: 401 for several tokens, one that isn't base64url, and one without another subprotocol to answer with.
  static func moveToHeader(_ request: HTTPRequest) throws(StatusError) -> HTTPRequest {
    guard request.fields.contains(field), request.fields["Upgrade"]?.lowercased() == "websocket" else { return request }
    let offers = request.fields.elements(of: field)
    guard let offer = offers.first(where: { $0.hasPrefix(prefix) }) else { return request }
    let others = offers.filter { !$0.hasPrefix(prefix) }
    guard others.count == offers.count - 1, !others.isEmpty,
      let bytes = Base64URL.decode(offer.utf8.dropFirst(prefix.utf8.count)), !bytes.isEmpty,
      bytes.allSatisfy({ $0 > 0x20 && $0 != 0x7F }), let token = String(validating: bytes, as: UTF8.self)
    else { throw .unauthorized }
    var request = request
    request.fields[field] = others.joined(separator: ", ")
    if !request.fields.contains("Authorization") { request.fields.append("Authorization", "Bearer " + token) }
    return request
  }
}
