import Logging
import NIOCore

/// Says in the log which connections a server ended, and why: who floods, who never reads, who never finishes a greeting.
///
/// Whoever misbehaves does so by the thousand, so lines are rationed.
public final class ConnectionLog: Sendable {
  private let logger: Logger
  private let endpoint: String
  private let ration: LogRation = LogRation()

  /// - Parameter endpoint: `client` or `peer`, for etcd's wording.
  public init(_ logger: Logger, endpoint: String = "client") {
    self.logger = logger
    self.endpoint = endpoint
  }

  /// The server ended a connection.
  public func ended(_ peer: SocketAddress?, _ reason: String) {
    guard logger.logLevel <= .warning, let leftOut = ration.take() else { return }
    var metadata: Logger.Metadata = [
      "msg": "rejected connection on \(endpoint) endpoint", "client": peer.map { .stringConvertible($0) } ?? "unknown",
      "reason": "\(reason)",
    ]
    if leftOut > 0 { metadata["connections-not-logged"] = "\(leftOut)" }
    logger.warning("ended a client's connection", metadata: metadata)
  }
}
