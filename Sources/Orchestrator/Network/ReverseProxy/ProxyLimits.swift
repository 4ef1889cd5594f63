/// Every bound of the proxy. Times are whole seconds: an event loop looks at its connections once a second, so that a
/// request reads no clock and sets no timer.
enum ProxyLimits {
  // MARK: Messages

  /// A head, or trailers. Cookies of single sign-on reach tens of kilobytes.
  static let headBytes = 64 << 10
  static let headFields = 256
  /// The line before a chunk, extensions included.
  static let chunkLineBytes = 1 << 10
  /// The longest name in the DNS, and a port.
  static let authorityBytes = 261
  /// A PROXY protocol header of version 2, with its extensions.
  static let proxyHeaderBytes: Int = 4 << 10
  /// The last entries of `X-Forwarded-For` that are read.
  static let forwardedHops: Int = 32
  /// For all regular expressions of one route lookup. `(.*)` takes three steps a byte, so the longest path fits.
  static let patternSteps: Int = 500_000

  // MARK: Memory

  /// How much of a request's body is kept, so that the request can be retried at another endpoint.
  static let replayBytes = 64 << 10
  /// Above this much output within one event-loop tick, the connection counts as congested.
  static let outputBytes = 512 << 10
  /// The rest of a body is spliced from this size on, in pieces of at most `spliceBytes`.
  static let leastSpliceBytes = 16 << 10
  static let spliceBytes = 256 << 10
  /// A larger output buffer is freed once its connection has nothing to send.
  static let keptBufferBytes = 16 << 10
  /// Streams of one HTTP/2 connection, on either side.
  static let streams = 128
  /// The flow-control window of an HTTP/2 stream: how much a peer may send before the other side has consumed it.
  static let streamWindowBytes = 256 << 10
  /// What all HTTP/2 clients together may leave unread.
  static let unreadBytes = 512 << 20
  /// Idle HTTP/1.1 connections to one endpoint, for each event loop.
  static let idleConnections = 512

  // MARK: Clients

  /// For the TLS handshake and a request's head, however steadily their bytes come.
  static let headSeconds = 30
  static let idleClientSeconds = 180
  /// A pause within a request's body.
  static let bodySeconds = 60
  /// For a client that reads nothing. Socket buffers hide a slow reader's progress for minutes.
  static let unreadSeconds = 300
  /// For the rest of a body whose request is answered.
  static let discardSeconds = 30
  /// Between our FIN and the close. A socket that is closed while bytes arrive is reset, and its peer may then lose
  /// the response. Source: RFC 9112, section 9.6.
  static let lingerSeconds = 2
  /// After a handover, an idle connection gets this long to send one more request. The response closes the connection.
  static let idleAfterHandoverSeconds = 10
  /// How long requests in flight may continue after the process is asked to stop.
  static let stopSeconds = 5

  // MARK: Backends

  /// Allows for one lost SYN.
  static let connectSeconds = 2
  /// For connecting, TLS, and HTTP/2's first SETTINGS.
  static let handshakeSeconds = 10
  /// An endpoint that acknowledges no byte for this long is on a lost machine.
  static let unacknowledgedSeconds = 2
  /// The same once a response has begun, and for HTTP/2: streams can't be repeated, so they outlast a short outage.
  static let unacknowledgedStreamSeconds = 10
  /// How long an endpoint that can't be reached is passed over.
  static let avoidSeconds = 10
  static let idleBackendSeconds = 60
  /// Silence in both directions of a WebSocket, a gRPC call, or a response that has begun.
  static let streamSeconds = 3_600
  /// How often one request is tried.
  static let attempts = 5
}
