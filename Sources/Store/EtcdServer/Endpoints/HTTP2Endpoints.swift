import HTTP2
import NIOHTTP1

/// The plain HTTP endpoints on an HTTP/2 connection: on the streams that carry no gRPC, or on all of a port without.
///
/// What requests hold before they are whole is bounded for each (`Endpoints.largestBody`) and for all of a
/// connection, together with unfinished gRPC messages (`HTTP2Limits.maxUnfinishedBytes`).
final class HTTP2Endpoints: HTTP2Delegate {
  private struct Stream {
    let exchange: HTTP2Exchange
    var body: [UInt8] = []
    /// What comes is dropped. Many clients read no answer before they have sent everything.
    var isTooLarge = false
    /// The call of the JSON gateway that the request made, while it goes on.
    var call: GatewayCall?
  }

  private let endpoints: Endpoints
  /// Requests that have no whole response yet.
  private var streams: [StreamID: Stream] = [:]

  init(_ endpoints: Endpoints) { self.endpoints = endpoints }

  // MARK: Requests

  func http2(_ handler: HTTP2Handler, headers: HeaderBlock, on stream: StreamID, endStream: Bool) {
    var fields = HTTPHeaders()
    for (name, value) in headers.copyFields() where !name.hasPrefix(":") || name == ":authority" {
      fields.add(name: name == ":authority" ? "host" : name, value: value)
    }
    let request = HTTPRequestHead(
      version: .http2, method: HTTPMethod(rawValue: String(decoding: headers.method, as: UTF8.self)),
      uri: String(decoding: headers.path, as: UTF8.self), headers: fields)
    streams[stream] = Stream(exchange: HTTP2Exchange(request, handler, stream, owner: self))
    if endStream { answer(handler, stream) }
  }

  func http2(
    _ handler: HTTP2Handler, data: UnsafeRawBufferPointer, on stream: StreamID, endStream: Bool
  ) {
    guard let size = streams[stream]?.body.count else { return }
    let connection = handler.connection
    if size + data.count > endpoints.largestBody
      || connection.unfinishedBytes + data.count > connection.limits.maxUnfinishedBytes
    {
      streams[stream]?.isTooLarge = true
      _ = takeBody(handler, stream)
    }
    if streams[stream]?.isTooLarge == false {
      streams[stream]?.body.append(contentsOf: data)
      connection.unfinishedBytes += data.count
    }
    if endStream { answer(handler, stream) }
  }

  func http2(_ handler: HTTP2Handler, trailers: HeaderBlock, on stream: StreamID) { answer(handler, stream) }

  private func answer(_ handler: HTTP2Handler, _ stream: StreamID) {
    guard let request = streams[stream] else { return }
    if request.isTooLarge { return endpoints.refuseBody(request.exchange) }
    let call = endpoints.answer(request.exchange, takeBody(handler, stream))
    // One that is answered already has been forgotten.
    streams[stream]?.call = call
  }

  /// What has come of a request's body, which from now on is not held for the peer.
  private func takeBody(_ handler: HTTP2Handler, _ stream: StreamID) -> [UInt8] {
    let body = streams[stream]?.body ?? []
    streams[stream]?.body = []
    handler.connection.unfinishedBytes -= body.count
    return body
  }

  // MARK: Streams

  func http2(_ handler: HTTP2Handler, writable stream: StreamID) {
    let exchange = streams[stream]?.exchange
    exchange?.caughtUp?()
  }

  func http2(_ handler: HTTP2Handler, reset stream: StreamID, code: HTTP2ErrorCode) {
    _ = takeBody(handler, stream)
    streams.removeValue(forKey: stream)?.call?.cancel()
  }

  func http2Closed(_ handler: HTTP2Handler, error: (any Error)?) {
    let calls = streams.values.compactMap(\.call)
    streams = [:]
    for call in calls { call.cancel() }
  }

  fileprivate func forget(_ stream: StreamID) { streams[stream] = nil }
}

private final class HTTP2Exchange: EndpointExchange {
  let request: HTTPRequestHead
  var caughtUp: (() -> Void)?
  private let handler: HTTP2Handler
  private let stream: StreamID
  private weak var owner: HTTP2Endpoints?

  init(_ request: HTTPRequestHead, _ handler: HTTP2Handler, _ stream: StreamID, owner: HTTP2Endpoints) {
    self.request = request
    self.handler = handler
    self.stream = stream
    self.owner = owner
  }

  var queuedBytes: Int { handler.connection.queuedBytes(on: stream) }
  var sendWindow: Int { handler.connection.sendWindow(on: stream) }

  func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: [UInt8]) {
    var headers = headers
    headers.add(name: "content-length", value: "\(body.count)")
    let hasBody = request.method != .HEAD && !body.isEmpty
    handler.connection.sendHeaders(stream, Self.head(status, headers), endStream: !hasBody)
    if hasBody { handler.connection.sendData(stream, body, endStream: true) }
    finish()
  }

  func begin(_ headers: HTTPHeaders) {
    handler.connection.sendHeaders(stream, Self.head(.ok, headers))
  }

  func write(_ bytes: [UInt8]) {
    handler.connection.sendData(stream, bytes)
    handler.flush()
  }

  func end() {
    handler.connection.sendData(stream, UnsafeRawBufferPointer(start: nil, count: 0), endStream: true)
    finish()
  }

  private func finish() {
    owner?.forget(stream)
    handler.flush()
  }

  private static func head(_ status: HTTPResponseStatus, _ headers: HTTPHeaders) -> HeaderTemplate {
    HeaderTemplate(
      [HeaderField(":status", "\(status.code)")]
        + headers.map { HeaderField($0.name, $0.value, indexing: .plain) }, isReusable: false)
  }
}
