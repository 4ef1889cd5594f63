import NIOHTTP1

/// One request over plain HTTP and the way back to who made it, whichever version of HTTP carries them.
///
/// Belongs to its connection's event loop. What is sent to a client that has left goes nowhere.
protocol EndpointExchange: AnyObject {
  var request: HTTPRequestHead { get }
  /// Bytes of the response that the client hasn't taken yet.
  var queuedBytes: Int { get }
  /// Bytes that the client's flow control allows now.
  var sendWindow: Int { get }
  /// Called when the client has taken all that was written.
  var caughtUp: (() -> Void)? { get set }
  /// Sends a whole response.
  func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: [UInt8])
  /// Begins a successful response that is written in pieces until its `end`.
  func begin(_ headers: HTTPHeaders)
  func write(_ bytes: [UInt8])
  func end()
}

extension EndpointExchange {
  /// Only HTTP/2 has windows.
  var sendWindow: Int { .max }
}
