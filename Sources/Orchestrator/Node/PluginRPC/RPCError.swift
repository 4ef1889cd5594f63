import HTTP2

/// Why a call failed: the server's status, or `unavailable` if no server answered.
public struct RPCError: Error, Equatable, CustomStringConvertible {
  public typealias Code = GRPCStatus.Code

  public let code: Code
  public let message: String

  /// Shortens the message to 2,048 characters, since it ends up in events. The end is kept, because it has the cause.
  public init(_ code: Code, _ message: String) {
    self.code = code
    self.message = message.count > 2_048 ? "\(message.prefix(1_021))...\(message.suffix(1_024))" : message
  }

  /// In the form of kubelet's events, which operators search for.
  public var description: String {
    let name = "\(code)"
    return "rpc error: code = \(name.prefix(1).uppercased() + name.dropFirst()) desc = \(message)"
  }
}
