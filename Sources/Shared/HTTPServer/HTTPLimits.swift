/// Every bound of a listener, in one place.
public struct HTTPLimits: Sendable {
  /// Connections at once; more are closed as they are accepted. A cluster of 5,000 nodes keeps about
  /// two connections per node.
  public var connections = 20_000
  /// The bytes of a request's body; more is answered 413. Kubernetes' own bound is 3 MiB.
  public var requestBodyBytes = 3 << 20
  /// The bytes of a request's head on HTTP/1.1; more closes the connection. (Fixed by NIOHTTP1's
  /// parser at 80 KiB; HTTP/2 is told this value.)
  public var requestHeadBytes = 80 << 10
  /// From accepting a connection to the end of its TLS handshake.
  public var handshake: Duration = .seconds(10)
  /// How often a handshake gets that time again, because the server's own event loop is behind by `busyLoopDelay`.
  static let handshakeExtensions = 5
  static let busyLoopDelay: Duration = .milliseconds(20)
  /// From the first byte of a request to the end of its body; also how long an idle connection is
  /// kept. Go's clients drop idle connections after 90 s themselves.
  public var requestRead: Duration = .seconds(60)
  public var idle: Duration = .seconds(180)
  /// How long one piece of a response may wait for a reader that doesn't read.
  public var writeStall: Duration = .seconds(60)
  /// How long a client may go on sending a request that has been answered for the last time. Closing at once would reset
  /// the connection, and take from the client what it hasn't read of the answer.
  public var linger: Duration = .seconds(1)
  /// How long requests in flight may go on after the listener was told to stop; then they are cancelled.
  public var drain: Duration = .seconds(5)
  /// One message of a WebSocket, and its fragments. The size is the limit of Kubernetes' WebSocket library.
  public var messageBytes = 32 << 20
  static let messageFragments: Int = 32 << 10
  /// Bytes of requests that have yet to end, over all HTTP/2 connections: who sends them may be anybody. Connections
  /// that hold a good part of them are cut when it is more.
  public var unfinishedBytes = 256 << 20
  /// Bytes of unfinished requests and unread responses, over all HTTP/1.1 connections.
  public var bufferedBytes: Int = 128 << 20
  /// A request's body counts from this size on: most never take the lock.
  static let countedBodyBytes: Int = 16 << 10
  /// HTTP/2 streams at once per connection.
  public var concurrentStreams = 250

  public init() {}
}
