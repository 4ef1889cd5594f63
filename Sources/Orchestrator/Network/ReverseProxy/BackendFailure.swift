/// Why an attempt brought no complete response, and what may follow from that. Pure.
enum BackendFailure: Equatable, CustomStringConvertible {
  /// No connection was made.
  case refused(String)
  case connectTimedOut
  /// The handshake of TLS or HTTP/2 failed.
  case noHandshake
  /// The backend provably has not read the whole request: it closed before the bytes arrived, or refused the stream.
  case unread
  /// The connection or stream ended. The backend may have acted on the request.
  case closed(wasReused: Bool)
  /// The backend's machine acknowledges nothing any more.
  case silent
  /// The backend's node doesn't answer this node's probes.
  case nodeLost(wasSent: Bool)
  case invalidResponse

  /// A request that may have had its effect is sent again only if that does no harm.
  func allowsRetry(isIdempotent: Bool) -> Bool {
    switch self {
    case .refused, .connectTimedOut, .noHandshake, .unread: true
    case .closed, .silent: isIdempotent
    case .nodeLost(let wasSent): isIdempotent || !wasSent
    case .invalidResponse: false
    }
  }

  /// Whether the same endpoint is worth another attempt, if there is no other.
  var mayPass: Bool { self == .connectTimedOut || self == .unread || self == .closed(wasReused: true) }

  /// Whether other requests should avoid the endpoint.
  var isUnreachable: Bool {
    if case .refused = self { return true }
    return self == .connectTimedOut || self == .silent
  }

  var refusal: Refusal {
    switch self {
    case .connectTimedOut, .silent, .nodeLost: .gatewayTimeout
    default: .badGateway
    }
  }

  var description: String {
    switch self {
    case .refused(let reason): "no connection: \(reason)"
    case .connectTimedOut: "connection timed out"
    case .noHandshake: "the handshake of TLS or HTTP/2 failed; does the port speak another protocol?"
    case .unread: "the backend did not read the request"
    case .closed: "the backend closed the connection before the response was complete"
    case .silent: "the backend's host does not respond"
    case .nodeLost: "the backend's node is unreachable"
    case .invalidResponse: "the response is not valid HTTP; does the port speak another protocol?"
    }
  }
}
