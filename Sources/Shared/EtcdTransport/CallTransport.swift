/// What `StoreClient` needs of a connection to one member: gRPC calls.
///
/// `HTTP2Transport` is the real one; tests supply one that fails on purpose.
public protocol CallTransport: Sendable {
  /// Makes a call with one request and one answer.
  ///
  /// - Parameters:
  ///   - method: such as `/etcdserverpb.KV/Range`.
  ///   - timeout: after which the call fails with `.unknownOutcome`; also sent as `grpc-timeout`.
  ///   - silence: for which nothing may come of the answer; then the call fails likewise.
  func call(
    _ method: String, _ request: [UInt8], timeout: Duration, silence: Duration
  ) async throws(StoreError) -> [UInt8]

  /// Opens a call with many requests and many answers.
  ///
  /// - Parameter requiresLeader: the server ends the call with "no leader" when its member was cut off from the others.
  func open(
    _ method: String, requiresLeader: Bool, timeout: Duration
  ) async throws(StoreError) -> any CallStream

  /// Logs in again where a server refused a call because of a login that ran out.
  ///
  /// - Returns: whether the call may succeed now.
  func renewLogin(after error: StoreError) async throws(StoreError) -> Bool

  /// Closes the connection; calls in flight fail.
  func close()

  /// False once the connection broke or was closed: it never becomes usable again.
  var isUsable: Bool { get }

  /// Ends the streams and takes no new calls. The connection closes when the other calls have ended.
  func drain()
}

extension CallTransport {
  public func call(_ method: String, _ request: [UInt8], timeout: Duration) async throws(StoreError) -> [UInt8] {
    try await call(method, request, timeout: timeout, silence: timeout)
  }

  public func open(_ method: String, timeout: Duration) async throws(StoreError) -> any CallStream {
    try await open(method, requiresLeader: false, timeout: timeout)
  }

  public func drain() { close() }

  /// For connections without a login.
  public func renewLogin(after error: StoreError) async throws(StoreError) -> Bool { false }
}

/// A call with many requests and many answers.
public protocol CallStream: Sendable {
  func send(_ message: [UInt8]) async throws(StoreError)
  /// The next answer, or nil where the server ended the call with success.
  func next() async throws(StoreError) -> [UInt8]?
  func cancel()
  /// Says that no further request comes.
  func finishSending()
}

extension CallStream {
  /// For streams whose server doesn't wait for it.
  public func finishSending() {}
}
