import Foundation
import HTTP2
import MVCC
import NIOHTTP1
import Primitives
import Replica

/// A call of etcd's JSON gateway: the gRPC services at `POST /v3/...`.
///
/// A request's JSON becomes the protobuf message of its method, which is handed to the event loop's services
/// like any other call (`GRPCServerConnection.init(local:)`): checks, rights, batching and order are the
/// same. What comes back becomes JSON: one object, or for streams one a line, `{"result":...}`.
///
/// A watch goes on until its client leaves; the other streams end when every request of the body is answered.
///
/// Source: etcd's own gateway (grpc-gateway v1), asked by hand; the test compares.
final class GatewayCall: LocalCallSink {
  private unowned let loop: ServerLoop
  /// The loop, or its gate for guests.
  private unowned let services: any GRPCServerDelegate
  private let exchange: any EndpointExchange
  private let front: any ReplicaFront
  private let route: GatewayRoute
  private let webAccess: WebAccess
  /// What the services take for a connection, with one stream.
  private var connection: GRPCServerConnection!
  private let stream = StreamID(1)
  /// Whether the client makes the requests of a stream one by one, and ends it.
  private let isOpenEnded: Bool
  /// Whether the call is still to be answered.
  private(set) var isBusy = true
  private var hasStarted = false
  /// Whether the call changes keys, so that no error may claim that nothing has happened.
  private var isWrite = false
  /// The services are done with the call, whose answer is becoming JSON.
  private var isServed = false
  /// A unary call's response, until its status is known.
  private var message: [UInt8]?
  /// A stream's head has been sent.
  private var isStreamOpen = false
  /// Requests of a stream that are to be answered before it ends; nil for one that its client ends, as all watches.
  private var unanswered: Int?

  init(
    _ route: GatewayRoute, _ exchange: any EndpointExchange, _ endpoints: Endpoints, isOpenEnded: Bool = false
  ) {
    self.isOpenEnded = isOpenEnded
    loop = endpoints.loop
    front = endpoints.front
    webAccess = endpoints.loop.settings.webAccess
    services = loop.delegate(isGuest: endpoints.isFromGuest(exchange.request))
    self.exchange = exchange
    self.route = route
    connection = GRPCServerConnection(
      local: self, router: EtcdMethod.router, delegate: services, maxMessageSize: loop.settings.maxRequestBytes)
    connection.socket = endpoints.socket
    exchange.caughtUp = { [weak self] in self?.clientCaughtUp() }
  }

  // MARK: Requests

  /// Makes the call with the request's body, unless its client has left.
  func start(_ body: [UInt8]) {
    guard isBusy else { return }
    hasStarted = true
    let headers = exchange.request.headers
    if let timeout = headers.first(name: "grpc-timeout") {
      guard let nanoseconds = Array(timeout.utf8).withUnsafeBytes({ GRPCTimeout.parse($0) }) else {
        return fail(GRPCStatus(.invalidArgument, "invalid grpc-timeout: \(timeout)"))
      }
      // As in etcd's gateway, zero is no limit.
      if nanoseconds > 0 {
        connection.localDeadline = Instant.now.advanced(byNanoseconds: nanoseconds)
      }
    }
    // etcd's gateway hands `grpc-metadata-` headers on to gRPC, where `token` counts first.
    let credential =
      headers.first(name: "grpc-metadata-token") ?? WebSocketStream.token(in: headers)
      ?? headers.first(name: "authorization")
    if let credential, !credential.isEmpty {
      connection.localCredential =
        Array(credential.utf8).withUnsafeBytes { services.grpc(connection, credential: $0) }
    }
    if route.method.isStreaming { startStream(body) } else { startCall(body) }
    loop.responder.flush()
  }

  /// Takes more requests of a stream. What is none is left alone.
  func take(_ body: [UInt8]) {
    for value in JSONValues.split(body) where isBusy {
      guard let request = try? route.request(Data(body[value])) else { break }
      deliver(request)
    }
    loop.responder.flush()
  }

  /// The client left.
  func cancel() {
    guard isBusy else { return }
    isBusy = false
    if hasStarted, !isServed { services.grpc(connection, cancelled: stream, method: route.method.rawValue) }
  }

  private func startCall(_ body: [UInt8]) {
    let bytes: [UInt8]
    // What comes behind the request is left alone, as in etcd.
    do { bytes = try route.request(JSONValues.split(body).first.map { Data(body[$0]) } ?? Data()) } catch {
      fail(GRPCStatus(.invalidArgument, "malformed request: \(error)"))
      return
    }
    bytes.withUnsafeBytes {
      isWrite = route.method.changesKeys($0)
      services.grpc(connection, unary: route.method.rawValue, stream: stream, message: $0)
    }
  }

  private func startStream(_ body: [UInt8]) {
    var requests: [[UInt8]] = []
    for value in JSONValues.split(body) {
      do { requests.append(try route.request(Data(body[value]))) } catch {
        // As in etcd, what is no request behind good ones only ends them.
        if !requests.isEmpty { break }
        fail(GRPCStatus(.unknown, "malformed request: \(error)"))
        return
      }
    }
    unanswered = isOpenEnded || route.method == .watch ? nil : requests.count
    let method = route.method.rawValue
    services.grpc(connection, opened: method, stream: stream, headers: HeaderBlock.empty)
    for request in requests where isBusy { deliver(request) }
    if unanswered == 0, isBusy {
      services.grpc(connection, halfClosed: stream, method: method)
    }
  }

  private func deliver(_ request: [UInt8]) {
    request.withUnsafeBytes {
      services.grpc(connection, received: $0, method: route.method.rawValue, stream: stream)
    }
  }

  // MARK: LocalCallSink

  func isOpen(_ stream: StreamID) -> Bool { isBusy }

  func queuedBytes(on stream: StreamID) -> Int { exchange.queuedBytes }

  /// JSON takes about twice the bytes.
  func sendWindow(on stream: StreamID) -> Int { exchange.sendWindow / 2 }

  private func clientCaughtUp() {
    if isBusy { services.grpc(connection, writable: stream, method: route.method.rawValue) }
  }

  func received(_ message: [UInt8], on stream: StreamID) {
    guard isBusy else { return }
    guard !route.isStreaming || fitsAsJSON(message) else {
      services.grpc(connection, cancelled: stream, method: route.method.rawValue)
      return endStream(GRPCStatus(.responseTooLarge))
    }
    guard route.isStreaming else {
      self.message = message
      return
    }
    do {
      write(Array("{\"result\":".utf8) + (try route.response(message)) + Array("}\n".utf8))
    } catch {
      connection.finish(stream, GRPCStatus(.internal, "\(error)"))
      return
    }
    if let left = unanswered {
      unanswered = left - 1
      if left == 1 {
        services.grpc(connection, halfClosed: stream, method: route.method.rawValue)
      }
    }
  }

  func finished(_ status: GRPCStatus, on stream: StreamID) {
    guard isBusy else { return }
    if route.isStreaming { return endStream(status) }
    guard status.code == .ok, let message else { return fail(status) }
    self.message = nil
    guard message.count > EtcdServerLimits.rangePartBytes else {
      return answer(Result { try route.response(message) })
    }
    guard fitsAsJSON(message) else { return fail(isWrite ? WriteAdmission.outgrown : GRPCStatus(.responseTooLarge)) }
    isServed = true
    loop.backgroundJobs.run(
      BackgroundJob(
        isWanted: { self.isBusy }, make: { [route] in try route.response(message) }, done: { self.answer($0) }))
  }

  private func fitsAsJSON(_ message: [UInt8]) -> Bool {
    let maxRequestBytes = loop.settings.maxRequestBytes
    return message.count <= maxRequestBytes
      || message.count <= front.largestGatewayResponse(maxRequestBytes, isApplied: isWrite)
  }

  private func answer(_ json: Result<[UInt8], any Error>) {
    do { succeed(try json.get()) } catch { fail(GRPCStatus(.internal, "\(error)")) }
  }

  // MARK: Responses

  private func succeed(_ json: [UInt8]) {
    isBusy = false
    exchange.respond(.ok, narrowed(Self.successHeaders), json)
  }

  private func fail(_ status: GRPCStatus) {
    isBusy = false
    let text = Self.quoted(status.message)
    exchange.respond(
      Self.httpStatus(status.code), narrowed(Self.jsonHeaders),
      Array("{\"error\":\(text),\"code\":\(status.code.rawValue),\"message\":\(text)}".utf8))
  }

  private func endStream(_ status: GRPCStatus) {
    if status.code != .ok {
      let http = Self.httpStatus(status.code)
      let error = Array(
        """
        {"error":{"grpc_code":\(status.code.rawValue),"http_code":\(http.code),\
        "message":\(Self.quoted(status.message)),"http_status":"\(http.reasonPhrase)"}}

        """.utf8)
      if !isStreamOpen {
        isBusy = false
        return exchange.respond(http, narrowed(Self.jsonHeaders), error)
      }
      write(error)
    }
    openStream()
    isBusy = false
    exchange.end()
  }

  private func openStream() {
    guard !isStreamOpen else { return }
    isStreamOpen = true
    exchange.begin(narrowed(Self.successHeaders))
  }

  private func write(_ line: [UInt8]) {
    openStream()
    exchange.write(line)
  }

  private func narrowed(_ headers: HTTPHeaders) -> HTTPHeaders { webAccess.narrowed(headers, for: exchange.request) }

  /// Browsers' scripts from anywhere may ask, as with etcd's own defaults, unless `WebAccess` narrows these headers.
  static let crossOrigin: HTTPHeaders = [
    "access-control-allow-headers": "accept, content-type, authorization",
    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
    "access-control-allow-origin": "*",
  ]

  private static let jsonHeaders: HTTPHeaders = {
    var headers = crossOrigin
    headers.add(name: "content-type", value: "application/json")
    return headers
  }()

  private static let successHeaders: HTTPHeaders = {
    var headers = jsonHeaders
    headers.add(name: "grpc-metadata-content-type", value: "application/grpc")
    return headers
  }()

  static func quoted(_ text: String) -> String {
    let data = try? JSONEncoder().encode(text)
    return data.map { String(decoding: $0, as: UTF8.self) }?
      .replacing("\\/", with: "/") ?? "\"\""
  }

  /// The HTTP status that goes with a gRPC one. Source: grpc-gateway's table.
  static func httpStatus(_ code: GRPCStatus.Code) -> HTTPResponseStatus {
    switch code {
    case .ok: .ok
    case .cancelled: .requestTimeout
    case .invalidArgument, .failedPrecondition, .outOfRange: .badRequest
    case .deadlineExceeded: .gatewayTimeout
    case .notFound: .notFound
    case .alreadyExists, .aborted: .conflict
    case .permissionDenied: .forbidden
    case .resourceExhausted: .tooManyRequests
    case .unimplemented: .notImplemented
    case .unavailable: .serviceUnavailable
    case .unauthenticated: .unauthorized
    case .unknown, .internal, .dataLoss: .internalServerError
    }
  }
}
