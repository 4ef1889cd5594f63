/// The head of a request or a response, or trailers, whichever version of HTTP brought them.
///
/// It borrows all its bytes. An event loop fills the same few heads again and again, so a message allocates nothing
/// here. Framing and connection headers are removed from the fields: the proxy writes its own for the next hop, so that
/// both peers agree with the proxy on where a message ends.
final class MessageHead {
  struct Field {
    var name: Bytes
    var value: Bytes
    var kind: FieldKind
  }

  var method = Bytes.empty
  var target = Bytes.empty
  /// `Host` or `:authority`.
  var authority: Bytes?
  var status = 0
  var reason = Bytes.empty
  var isHTTP10 = false
  /// The fields that may be forwarded to the next hop.
  private(set) var fields: [Field] = []

  /// Negative where the head names none.
  private(set) var contentLength: Int64 = -1
  private(set) var isChunked = false
  /// The protocol that the sender wants to switch to.
  private(set) var upgrade: Bytes?
  private(set) var expectsContinue = false
  private(set) var acceptsTrailers = false
  private(set) var isGRPC = false

  /// What `Connection` lists.
  private var options: (closes: Bool, keepsAlive: Bool, upgrades: Bool) = (false, false, false)
  private var hopNames: [Bytes] = []
  private var count = 0
  private let fieldLimit: Int

  init(fieldLimit: Int = ProxyLimits.headFields) { self.fieldLimit = fieldLimit }

  /// Whether an HTTP/1 connection may carry another message after this one.
  var isPersistent: Bool { !options.closes && (!isHTTP10 || options.keepsAlive) }

  func reset() {
    (method, target, authority, status, reason, isHTTP10) = (.empty, .empty, nil, 0, .empty, false)
    (contentLength, isChunked, upgrade, count) = (-1, false, nil, 0)
    (expectsContinue, acceptsTrailers, isGRPC, options) = (false, false, false, (false, false, false))
    fields.removeAll(keepingCapacity: true)
    if !hopNames.isEmpty { hopNames.removeAll() }
  }

  /// Becomes the head of one of the proxy's own responses.
  func fill(with refusal: Refusal) {
    reset()
    status = refusal.rawValue
    reason = Bytes(text: refusal.reason)
    contentLength = Int64(refusal.body.utf8CodeUnitCount)
    fields.append(
      Field(name: Bytes(text: "Content-Type"), value: Bytes(text: "text/plain; charset=utf-8"), kind: .other))
  }

  /// Adds the fields of `Verdict.responseFields` for the duration of `body`. Values with control characters are left
  /// out.
  func with(_ extra: [TextField], _ body: () -> Void) {
    extra.flatMap { Array($0.name.utf8) + $0.value.utf8 }.withUnsafeBytes { bytes in
      var (added, end): ([Field], Int) = ([], 0)
      for field in extra {
        let name = bytes.part(end, end + field.name.utf8.count)
        end += name.count + field.value.utf8.count
        let value = bytes.part(end - field.value.utf8.count, end)
        if !name.spells("set-cookie"), !name.spells("vary") {
          fields.removeAll { $0.name.elementsEqual(name) { $0.lowercased == $1.lowercased } }
        }
        if value.allSatisfy(\.isFieldText) { added.append(Field(name: name, value: value, kind: FieldKind(name))) }
      }
      fields += added
      body()
      fields.removeLast(added.count)
    }
  }

  /// Adds a field. The caller must have validated its characters.
  func add(_ name: Bytes, _ value: Bytes) throws(Refusal) {
    count += 1
    guard count <= fieldLimit else { throw .headTooLarge }
    let kind = FieldKind(name)
    switch kind {
    case .other, .forwarded, .cookie, .secret: fields.append(Field(name: name, value: value, kind: kind))
    case .contentType:
      // Not gRPC-Web, which is made for HTTP/1.1.
      isGRPC = value.spells("application/grpc") || value.begins("application/grpc+")
      fields.append(Field(name: name, value: value, kind: .other))
    case .host:
      guard authority == nil else { throw .badRequest }
      authority = value
    case .contentLength:
      guard (1...18).contains(value.count), value.allSatisfy(\.isDigit) else { throw .badRequest }
      let length: Int64 = value.reduce(0) { $0 * 10 + Int64($1 - 0x30) }
      guard contentLength < 0 || contentLength == length else { throw .badRequest }
      contentLength = length
    case .transferEncoding:
      guard !isChunked, !isHTTP10 else { throw .badRequest }
      guard value.spells("chunked") else { throw .unknownEncoding }
      isChunked = true
    case .connection: value.forEachItem { addOption($0) }
    case .upgrade: upgrade = value
    case .expect: expectsContinue = value.spells("100-continue") && !isHTTP10
    case .te: value.forEachItem { if $0.spells("trailers") { acceptsTrailers = true } }
    case .hop: break
    }
  }

  private func addOption(_ option: Bytes) {
    if option.spells("close") {
      options.closes = true
    } else if option.spells("keep-alive") {
      options.keepsAlive = true
    } else if option.spells("upgrade") {
      options.upgrades = true
    } else if !option.isEmpty, hopNames.count < fieldLimit {
      hopNames.append(option)
    }
  }

  /// Removes fields such as `Remote.User`, which a backend may take for `Remote-User`.
  func dropAmbiguousFields() { fields.removeAll { $0.kind == .other && !$0.name.allSatisfy { $0.isPlainName } } }

  /// To be called after the last field.
  func finish() throws(Refusal) {
    guard !isChunked || contentLength < 0 else { throw .badRequest }
    if !options.upgrades && status != 101 || isHTTP10 { upgrade = nil }
    for name in hopNames {
      fields.removeAll { $0.name.count == name.count && $0.name.elementsEqual(name) { $0.lowercased == $1.lowercased } }
    }
  }
}

/// The fields that the proxy handles specially.
enum FieldKind: UInt8 {
  case other, host, contentLength, contentType, transferEncoding, connection, upgrade, expect, te, cookie
  /// Concerns one connection only. `Proxy` too: CGI programs take it for the variable `HTTP_PROXY`.
  case hop
  /// Says who the client is, so a client must not send it.
  case forwarded
  /// HTTP/2 must not index it.
  case secret

  @inline(__always)
  init(_ name: Bytes) {
    switch name.first?.lowercased ?? 0 {
    case UInt8(ascii: "a"): self = name.spells("authorization") ? .secret : .other
    case UInt8(ascii: "c"):
      self =
        name.spells("content-length")
        ? .contentLength
        : name.spells("content-type")
          ? .contentType : name.spells("connection") ? .connection : name.spells("cookie") ? .cookie : .other
    case UInt8(ascii: "e"): self = name.spells("expect") ? .expect : .other
    case UInt8(ascii: "f"): self = name.spells("forwarded") ? .forwarded : .other
    case UInt8(ascii: "h"): self = name.spells("host") ? .host : name.spells("http2-settings") ? .hop : .other
    case UInt8(ascii: "k"): self = name.spells("keep-alive") ? .hop : .other
    case UInt8(ascii: "p"): self = name.spells("proxy-connection") || name.spells("proxy") ? .hop : .other
    case UInt8(ascii: "s"): self = name.spells("set-cookie") ? .secret : .other
    case UInt8(ascii: "t"):
      self = name.spells("transfer-encoding") ? .transferEncoding : name.spells("te") ? .te : .other
    case UInt8(ascii: "u"): self = name.spells("upgrade") ? .upgrade : .other
    case UInt8(ascii: "x"):
      let isForwarded =
        Self.reads(name, as: "x-forwarded-") || Self.reads(name, as: "x-real-ip")
        || Self.reads(name, as: "x-original-forwarded-") || name.count == 8 && Self.reads(name, as: "x-scheme")
      self = isForwarded ? .forwarded : .other
    default: self = .other
    }
  }

  /// Whether a backend may read the name's start as `text`.
  private static func reads(_ name: Bytes, as text: StaticString) -> Bool {
    guard name.count >= text.utf8CodeUnitCount else { return false }
    return (0..<text.utf8CodeUnitCount).allSatisfy { name[$0].folded == text.utf8Start[$0] }
  }
}
