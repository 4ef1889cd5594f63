import HTTP1Client
import NIOCore

/// One plain HTTP GET to this machine, to see whether a part answers yet.
enum HTTPProbe {
  private static let timeout = TimeAmount.seconds(2)

  /// - Returns: nil where no response came in time.
  static func status(port: Int, path: String) async -> Int? {
    var settings = HTTPConnectionPool.Settings(host: "127.0.0.1", port: port, tls: nil)
    settings.connectTimeout = timeout
    guard let pool = try? HTTPConnectionPool(settings: settings) else { return nil }
    defer { pool.cut() }
    let request = OutgoingRequest(method: "GET", target: path)
    return try? await pool.send(request, headTimeout: timeout, isRepeatable: false).status
  }
}
