import NIOCore

/// A request as it goes to a backend. Its head is always HTTP/1.1: that is the common case, and one buffer can be kept
/// for another attempt. A connection that speaks HTTP/2 parses it again.
struct ForwardedRequest {
  private(set) var head = ByteBuffer()
  private(set) var hasBody = false
  private(set) var isChunked = false
  private(set) var isUpgrade = false
  private(set) var isGRPC = false
  /// Whether sending it twice does no more than sending it once. Source: RFC 9110, section 9.2.2.
  private(set) var isIdempotent = false

  init() {}

  /// - Parameter target: the path without dot segments, and the query.
  init(_ request: MessageHead, target: Bytes, hasBody: Bool, from origin: Origin) {
    let method = request.method
    self.hasBody = hasBody
    isChunked = hasBody && request.contentLength < 0
    isGRPC = request.isGRPC
    isIdempotent =
      method.equals("GET") || method.equals("HEAD") || method.equals("PUT") || method.equals("DELETE")
      || method.equals("OPTIONS")
    head = ByteBufferAllocator().buffer(capacity: 512)
    head.put(method)
    head.put(text: " ")
    head.put(target)
    head.put(text: " HTTP/1.1\r\n")
    if let authority = request.authority, !authority.isEmpty {
      head.putField(Bytes(text: "Host"), authority)
      if let host = origin.forwardedHost {
        host.withUnsafeBytes { head.putField(Bytes(text: "X-Forwarded-Host"), $0) }
      } else {
        head.putField(Bytes(text: "X-Forwarded-Host"), authority)
      }
    } else {
      head.writeString("Host: \(origin.host)\r\n")
    }
    head.writeImmutableBuffer(origin.fields)
    putFields(of: request)
    putFraming(of: request)
    head.put(text: "\r\n")
  }

  /// Makes the changes that a filter asks for.
  mutating func edit(as verdict: Verdict) throws(Refusal) {
    if verdict.target == nil, verdict.droppedNames.isEmpty, verdict.requestFields.isEmpty { return }
    if let target = verdict.target.map({ Array($0.utf8) }) {
      // A rewrite can join its parts to a dot segment: `/files/$1` with `../secret`.
      guard target.allSatisfy(\.isVisible),
        target.withUnsafeBytes({ RequestPath.plain(in: $0) != nil || (try? RequestPath.normalize($0).target) == target }
        )
      else { throw .badRequest }
    }
    var new = ByteBufferAllocator().buffer(capacity: head.capacity)
    head.withUnsafeReadableBytes { old in
      new.put(old.word(0))
      new.put(text: " ")
      if let target = verdict.target { new.writeString(target) } else { new.put(old.word(1)) }
      new.put(text: " HTTP/1.1\r\n")
      old.forEachField { name, value in
        let isDropped = verdict.droppedNames.contains { name.elementsEqual($0.utf8) { $0.folded == $1.folded } }
        if !isDropped { new.putField(name, value) }
      }
    }
    for (name, value) in verdict.requestFields {
      guard value.utf8.allSatisfy(\.isFieldText) else { throw .badGateway }
      new.writeString("\(name): \(value)\r\n")
    }
    new.put(text: "\r\n")
    head = new
  }

  private mutating func putFields(of request: MessageHead) {
    var hasCookies = false
    for field in request.fields where field.kind != .forwarded {
      if field.kind == .cookie { hasCookies = true } else { head.putField(field.name, field.value) }
    }
    guard hasCookies else { return }
    // HTTP/2 sends cookies as separate fields; HTTP/1.1 needs them in one line. Source: RFC 9113, section 8.2.3.
    var separator: StaticString = "Cookie: "
    for field in request.fields where field.kind == .cookie {
      head.put(text: separator)
      head.put(field.value)
      separator = "; "
    }
    head.put(text: "\r\n")
  }

  private mutating func putFraming(of request: MessageHead) {
    if isChunked {
      head.put(text: "Transfer-Encoding: chunked\r\n")
    } else if request.contentLength >= 0 || request.method.equals("POST") || request.method.equals("PUT") {
      head.putContentLength(max(request.contentLength, 0))
    }
    if request.acceptsTrailers { head.put(text: "TE: trailers\r\n") }
    guard !hasBody, let upgrade = request.upgrade else { return }
    // Through a tunnel that speaks HTTP, a client could send the backend requests that no rule allows.
    isUpgrade = true
    upgrade.forEachItem { if $0.begins("h2") || $0.begins("http") || $0.begins("tls") { isUpgrade = false } }
    guard isUpgrade else { return }
    head.put(text: "Connection: Upgrade\r\n")
    head.putField(Bytes(text: "Upgrade"), upgrade)
  }
}
