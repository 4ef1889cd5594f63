/// The process side of an exec or attach session: a running command and its streams.
public protocol RunningCommand: Sendable {
  /// Hands all output on until the command has ended.
  func pump(_ send: @escaping @Sendable ([UInt8], _ isError: Bool) async throws -> Void) async
    -> ExecEnd
  func write(_ bytes: [UInt8]) async throws
  func endInput()
  func resize(columns: UInt16, rows: UInt16)
  /// The client has gone.
  func abandon()
}
