import HTTP2

/// Why a call failed: the server's status, or `unavailable` if no server answered.
public struct RPCError: Error, Equatable, CustomStringConvertible {
  public typealias Code = GRPCStatus.Code

  public let code: Code
  public let message: String

  /// Keeps the first 2,048 characters: the message ends up in events.
  public init(_ code: Code, _ message: String) {
    self.code = code
    self.message = String(message.prefix(2_048))
  }

  /// In the form of kubelet's events, which operators search for.
  public var description: String {
    let name = "\(code)"
    return "rpc error: code = \(name.prefix(1).uppercased() + name.dropFirst()) desc = \(message)"
  }
}
