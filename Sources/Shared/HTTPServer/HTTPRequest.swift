/// One request: its head, its body, and who sent it.
///
/// Bodies are collected before the handler runs, within `HTTPLimits.requestBodyBytes`, unless the listener's policy
/// has them streamed. What must flow in both directions at once (exec, attach, port-forward) is an upgrade, not a
/// request body.
public struct HTTPRequest: Sendable {
  /// `GET`, `PUT`, ... as it came: methods are case-sensitive.
  public var method: String
  public var target: RequestTarget
  public var fields: HTTPFields
  public var body: [UInt8]
  /// The body where it is streamed; `body` is empty then.
  public var stream: RequestBody?
  public var connection: ConnectionFacts

  public init(
    method: String, target: RequestTarget, fields: HTTPFields, body: [UInt8],
    connection: ConnectionFacts
  ) {
    self.method = method
    self.target = target
    self.fields = fields
    self.body = body
    self.connection = connection
  }
}

/// What a handler may know of the connection under a request.
public struct ConnectionFacts: Sendable {
  /// The peer's address, such as `127.0.0.1:51234`; for messages and audit only.
  public var peerAddress: String
  /// True where the connection is encrypted.
  public var isSecure: Bool
  /// Whether the handshake's client certificate has since expired or lost its CA. `clientCertificate` is then nil.
  public var hasEndedCertificate: Bool = false
  /// The client's certificate in DER, if its chain led to the current `TLSSettings.clientRoots` when the request came.
  public var clientCertificate: [UInt8]?
  /// When `clientCertificate` or a CA above it expires, in seconds since 1970; 0 without a certificate.
  public var chainExpiry: Int64 = 0

  public init(peerAddress: String, isSecure: Bool, clientCertificate: [UInt8]?) {
    self.peerAddress = peerAddress
    self.isSecure = isSecure
    self.clientCertificate = clientCertificate
  }
}
