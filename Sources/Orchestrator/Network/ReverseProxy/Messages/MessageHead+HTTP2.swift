import HTTP2

extension MessageHead {
  /// Takes a request's or a response's head, or trailers. HTTP/2 allows characters that would mean something else in
  /// HTTP/1.1, so all are checked again.
  func fill(from block: HeaderBlock) throws(Refusal) {
    reset()
    (method, target, status) = (block.method, block.path, block.status)
    guard method.allSatisfy(\.isToken), target.allSatisfy(\.isVisible) else { throw .badRequest }
    for index in 0..<block.count {
      let (name, value) = (block.name(at: index), block.value(at: index))
      if name.first == UInt8(ascii: ":") { continue }
      guard name.allSatisfy(\.isToken), value.allSatisfy(\.isFieldText) else { throw .badRequest }
      try add(name, value)
    }
    try finish()
    if let named = block.first(.authority) { authority = named }
  }

  /// A copy of the fields, taken as trailers.
  var trailers: [HeaderField] {
    fields.filter { $0.kind == .other }.map { HeaderField(name: $0.name.map(\.lowercased), value: Array($0.value)) }
  }
}

/// Builds the fields of an HTTP/2 head, reusing the memory of the previous head.
final class HTTP2Fields {
  /// An empty template: all fields are passed to `sendHeaders` as `extra`.
  let template = HeaderTemplate([], isReusable: false)
  private var fields: [HeaderField] = []
  private var count = 0

  func add(_ name: Bytes, _ value: Bytes, _ indexing: HeaderField.Indexing = .indexed) {
    if count == fields.count { fields.append(HeaderField(name: [], value: [])) }
    fields[count].indexing = indexing
    Self.set(&fields[count].value, to: value)
    Self.set(&fields[count].name, to: name)
    fields[count].name.withUnsafeMutableBufferPointer { name in
      for index in name.indices { name[index] = name[index].lowercased }
    }
    count += 1
  }

  func add(_ name: StaticString, number: Int64) {
    var text = String(number)
    text.withUTF8 { add(Bytes(text: name), Bytes($0), .plain) }
  }

  /// Adds the head's fields and length, and returns all that was added since the last call.
  func finish(with head: MessageHead) -> [HeaderField] {
    for field in head.fields {
      add(field.name, field.value, field.kind == .secret || field.kind == .cookie ? .secret : .indexed)
    }
    if head.contentLength >= 0, head.status != 204 { add("content-length", number: head.contentLength) }
    fields.removeLast(fields.count - count)
    count = 0
    return fields
  }

  private static func set(_ array: inout [UInt8], to bytes: Bytes) {
    array.removeAll(keepingCapacity: true)
    array.append(contentsOf: bytes.assumingMemoryBound(to: UInt8.self))
  }
}

extension HTTP2Connection {
  /// Ends our half of a stream.
  func sendEnd(_ stream: StreamID, trailers: [HeaderField]) {
    if trailers.isEmpty {
      sendData(stream, Bytes.empty, endStream: true)
    } else {
      sendTrailers(stream, HeaderTemplate(trailers, isReusable: false))
    }
  }
}

extension HTTP2Limits {
  /// For connections on both sides of the proxy.
  static var proxy: HTTP2Limits {
    var limits = HTTP2Limits()
    limits.maxConcurrentStreams = ProxyLimits.streams
    limits.streamReceiveWindow = ProxyLimits.streamWindowBytes
    limits.maxHeaderListSize = ProxyLimits.headBytes
    limits.maxHeaderBlockBytes = ProxyLimits.headBytes
    limits.outputTarget = ProxyLimits.streamWindowBytes
    return limits
  }
}
