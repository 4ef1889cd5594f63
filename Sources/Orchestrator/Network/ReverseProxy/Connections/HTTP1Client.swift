import EventLoops
import HTTP2
import NIOCore
import NIOHTTP1

/// A client's connection. It serves HTTP/1 requests one after the other, or gives way to `HTTP2Client` if the first
/// bytes are HTTP/2's preface.
final class HTTP1Client: HTTP1Socket, ClientSide {
  private let origin: Origin
  /// Nil between a response's end and the next request.
  private var exchange: Exchange?
  /// The current request's body. Any part of it that arrives after the response has ended is discarded.
  private var body = BodyReader()
  private var isFirstRequest = true
  /// The next head has begun to arrive, and `seconds` count from its first byte.
  private var isWithinHead = true
  private var isHTTP10 = false
  private var isPersistent = true
  /// The client holds its body back until it is asked for it.
  private var awaitsContinue = false
  private var sendsChunks = false
  /// The socket, where no TLS lies between.
  private let plain: DirectWriter?

  init(from origin: Origin, plain: DirectWriter?, on loop: ProxyLoop) {
    self.origin = origin
    self.plain = plain
    super.init(on: loop)
  }

  // MARK: Requests

  override func consume(_ bytes: Bytes) -> Int {
    var offset = 0
    do throws(Refusal) {
      while offset < bytes.count, state == .open {
        if !body.isDone {
          while let piece = try body.next(in: bytes, at: &offset) { exchange?.requestBody(piece) }
          guard body.isDone else { break }
          exchange?.requestEnd(trailers: body.trailers)
        } else if exchange != nil || isCongested {
          break
        } else if let size = try beginRequest(bytes.part(offset, bytes.count)) {
          offset += size
        } else {
          break
        }
      }
    } catch {
      refuseAndClose(error)
    }
    return offset
  }

  /// - Returns: how many bytes were used; nil if more must arrive.
  private func beginRequest(_ bytes: Bytes) throws(Refusal) -> Int? {
    // Some clients send an empty line after a body.
    if bytes.count >= 2, bytes[0] == .carriageReturn, bytes[1] == .lineFeed { return 2 }
    if !isWithinHead { (isWithinHead, seconds) = (true, 0) }
    if isFirstRequest, bytes.begins("pri * http/2.0") {
      switchToHTTP2(bytes)
      return bytes.count
    }
    let head = loop.request
    guard let size = try head.parseRequest(bytes) else { return nil }
    (isFirstRequest, isWithinHead, isHTTP10, isPersistent) = (false, false, head.isHTTP10, head.isPersistent)
    body = BodyReader(after: head)
    awaitsContinue = head.expectsContinue && !body.isDone
    let exchange = Exchange(client: self, on: loop)
    self.exchange = exchange
    exchange.start(head, hasBody: !body.isDone, from: origin)
    return size
  }

  /// After a mistake in the framing nobody knows where the next request starts.
  private func refuseAndClose(_ refusal: Refusal) {
    isPersistent = false
    if let exchange { exchange.fail(refusal) } else if body.isDone { refuse(refusal, on: loop) } else { finish() }
  }

  private func switchToHTTP2(_ bytes: Bytes) {
    guard let context else { return }
    end(nil)
    let pipeline = context.pipeline.syncOperations
    do { try pipeline.addHandler(HTTP2Client(from: origin, on: loop).makeHandler()) } catch {
      return context.close(promise: nil)
    }
    context.fireChannelRead(Self.wrapInboundOut(ByteBuffer(bytes: bytes)))
    pipeline.removeHandler(context: context, promise: nil)
  }

  override var wantsInput: Bool {
    body.isDone ? waitingInputBytes < ProxyLimits.headBytes : exchange?.isBackendCongested != true
  }

  // MARK: Responses

  func sendContinue() {
    awaitsContinue = false
    output.put(text: "HTTP/1.1 100 Continue\r\n\r\n")
    needsFlush()
  }

  func sendHead(_ head: MessageHead, hasBody: Bool) {
    output.put(text: "HTTP/1.1 ")
    output.put(number: Int64(head.status))
    output.put(text: " ")
    if head.reason.isEmpty {
      // HTTP/2 has no reason phrase, and some clients fail to read the status without one.
      output.writeString(HTTPResponseStatus(statusCode: head.status).reasonPhrase)
    } else {
      output.put(head.reason)
    }
    output.put(text: "\r\n")
    for field in head.fields { output.putField(field.name, field.value) }
    sendsChunks = false
    if head.status == 101 {
      output.putField(Bytes(text: "Upgrade"), head.upgrade ?? .empty)
      output.put(text: "Connection: Upgrade\r\n\r\n")
      (body, isPersistent) = (.untilClose, false)
    } else {
      putFraming(of: head, hasBody: hasBody)
    }
    needsFlush()
  }

  private func putFraming(of head: MessageHead, hasBody: Bool) {
    if head.contentLength >= 0, head.status != 204 {
      output.putContentLength(head.contentLength)
    } else if !hasBody {
      if head.status != 204, head.status != 304, exchange?.isHead != true { output.putContentLength(0) }
    } else if isHTTP10 {
      isPersistent = false
    } else {
      sendsChunks = true
      output.put(text: "Transfer-Encoding: chunked\r\n")
    }
    if loop.phase != .serving || awaitsContinue { isPersistent = false }
    output.put(text: !isPersistent ? "Connection: close\r\n\r\n" : isHTTP10 ? "Connection: keep-alive\r\n\r\n" : "\r\n")
  }

  func sendBody(_ bytes: Bytes) {
    if sendsChunks { output.putChunk(bytes) } else { output.put(bytes) }
    needsFlush()
  }

  func spliceBody(from socket: CInt, atMost limit: Int) -> Int {
    guard state == .open, !sendsChunks, let plain, plain.isIdle, let pipe = loop.pipe else { return 0 }
    let size = pipe.fill(from: socket, atMost: limit)
    guard size > 0 else { return 0 }
    plain.withIdleSocket { pipe.send(to: $0, after: &output) }
    pipe.empty(into: &output)
    needsFlush()
    return size
  }

  func sendEnd(trailers: [HeaderField]) {
    if sendsChunks { output.putLastChunk(trailers: trailers) }
    (exchange, seconds) = (nil, 0)
    if isPersistent, loop.phase != .stopping { needsFlush() } else { finish() }
  }

  func abort() {
    exchange = nil
    finish()
  }

  func resumeRequest() { resumeReading() }

  override func drained() { exchange?.clientDrained() }

  // MARK: Time, and the end

  override func tickWhileOpen() {
    if let exchange { return exchange.tick() }
    let limit =
      if isCongested {
        ProxyLimits.unreadSeconds
      } else if !body.isDone {
        ProxyLimits.discardSeconds
      } else if isWithinHead {
        ProxyLimits.headSeconds
      } else {
        loop.phase == .serving ? ProxyLimits.idleClientSeconds : ProxyLimits.idleAfterHandoverSeconds
      }
    guard seconds > limit else { return }
    if isWithinHead, waitingInputBytes > 0 { refuseAndClose(.requestTimeout) } else { close() }
  }

  override func drain() {
    guard state == .open, exchange == nil, waitingInputBytes == 0 else { return }
    seconds = 0
    guard loop.phase == .stopping else { return }
    if isCongested || output.readableBytes > 0 { finish() } else { close() }
  }

  override var holdsClient: Bool { state < (loop.phase == .stopping ? .lingering : .closed) }

  override func ended(_ error: (any Error)?) { exchange.take()?.cancel() }

  override func handlerRemoved(context: ChannelHandlerContext) {
    super.handlerRemoved(context: context)
    end(nil)
  }
}
