extension Value.Limits {
  /// The maximum size of a request body. Also the limit for an object while it is defaulted, patched and admitted.
  public static let requestBytes: Int = 3 << 20
}

extension Value {
  /// A lower bound of the length of the JSON: escapes are left out, and a number counts as one digit.
  ///
  /// Values share their storage, so one that is small in memory may be gigabytes of JSON. Counting stops at the first
  /// length beyond `limit`. O(min(values, limit)).
  public func jsonLength(upTo limit: Int) -> Int {
    var length = 0
    addLength(to: &length, upTo: limit)
    return length
  }

  public func isLonger(than limit: Int) -> Bool { jsonLength(upTo: limit) > limit }

  private func addLength(to length: inout Int, upTo limit: Int) {
    switch self {
    case .null, .bool: length += 4
    case .integer, .double: length += 1
    case .string(let text): length += text.utf8.count + 2
    case .array(let elements):
      length += 1 + max(elements.count, 1)
      elements.withUnsafeBufferPointer { elements in
        for index in elements.indices {
          if length > limit { return }
          elements[index].addLength(to: &length, upTo: limit)
        }
      }
    case .object(let object):
      length += 1 + max(object.count, 1)
      object.members.withUnsafeBufferPointer { members in
        for index in members.indices {
          if length > limit { return }
          length += members[index].key.utf8.count + 3
          members[index].value.addLength(to: &length, upTo: limit)
        }
      }
    }
  }

  /// - Parameter cause: what made the object grow, as in "with its defaults".
  /// - Throws: 413 for an object that has become larger than a request may be.
  public func checkGrowth(_ cause: @autoclosure () -> String) throws(StatusError) {
    guard isLonger(than: Limits.requestBytes) else { return }
    throw .tooLarge("\(cause()), the object is larger than \(Limits.requestBytes) bytes")
  }
}

extension String {
  /// The text, or its first `bytes` and an ellipsis: for messages that repeat what a client sent.
  public func abbreviated(to bytes: Int) -> String {
    if utf8.count <= bytes { return self }
    var end = utf8.index(utf8.startIndex, offsetBy: bytes)
    while end > utf8.startIndex, UTF8.isContinuation(utf8[end]) { end = utf8.index(before: end) }
    return String(decoding: utf8[..<end], as: UTF8.self) + "..."
  }

  /// The same for the path of a field.
  public var abbreviatedPath: String { abbreviated(to: FieldErrors.Limits.pathBytes) }

  /// At most `bytes` of an error's message, without its middle: the start says what failed, and the end why.
  public func keepingEnds(within bytes: Int) -> String {
    if utf8.count <= bytes { return self }
    let start = abbreviated(to: bytes / 3)
    let end = utf8.suffix(Swift.max(0, bytes - start.utf8.count)).drop(while: UTF8.isContinuation)
    return start + String(decoding: end, as: UTF8.self)
  }
}
