import NIOCore
import NIOPosix

/// Checks whether a component accepts connections or answers HTTP requests.
public enum HTTPProbe {
  private static let timeout = TimeAmount.seconds(2)

  public static func isListening(host: String, port: Int) async -> Bool {
    let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(timeout)
    guard let channel = try? await bootstrap.connect(host: host, port: port).get() else { return false }
    channel.close(promise: nil)
    return true
  }

  /// One plain GET to this machine.
  ///
  /// - Returns: nil where no response came in time.
  public static func status(port: Int, path: String) async -> Int? {
    await status(port: port, path: path, within: Duration(timeout))
  }

  /// The same, with a timeout of the caller's.
  public static func status(port: Int, path: String, within limit: Duration) async -> Int? {
    let timeout: TimeAmount = TimeAmount(limit)
    var settings = HTTPConnectionPool.Settings(host: "127.0.0.1", port: port, tls: nil)
    settings.connectTimeout = timeout
    guard let pool = try? HTTPConnectionPool(settings: settings) else { return nil }
    defer { pool.cut() }
    let request = OutgoingRequest(method: "GET", target: path)
    return try? await pool.send(request, headTimeout: timeout, isRepeatable: false).status
  }
}
