import Primitives

// Every read of a value goes through here, since only these methods know external records.

extension Root {
  /// The most bytes of a response that is built in one piece.
  var responseLimit: Int {
    guard let bytes = memory?.takeUnretainedValue().responseBytes else { return Limits.maximumResponseBytes }
    return isMemoryTight ? bytes / 2 : bytes
  }

  /// Lends a record's encoding to `body`.
  ///
  /// - Throws: `.valueUnavailable`; `body` was not called.
  @inline(__always)
  func withEncoding(
    of record: Record, keysOnly: Bool = false, readsFiles: Bool = true, _ body: (UnsafeRawBufferPointer) -> Void
  ) throws(ApplyError) {
    if keysOnly || !record.isExternal { return body(record.encoded(keysOnly: keysOnly)) }
    try loadEncoding(of: record, readsFiles: readsFiles).withUnsafeBytes(body)
  }

  /// The whole encoding of an external record.
  @inline(never)
  func loadEncoding(of record: Record, readsFiles: Bool = true) throws(ApplyError) -> [UInt8] {
    guard let values = memory?.takeUnretainedValue().values else {
      invariantFailure("an external record in a store without a value store")
    }
    var encoding: [UInt8] = []
    encoding.reserveCapacity(record.encodedSize)
    encoding.append(contentsOf: record.encodedWithoutValue)
    guard values.read(record.valueHandle, readsFiles: readsFiles, into: &encoding) else { throw .valueUnavailable }
    return encoding
  }

  /// A copy of a record's value.
  @inline(never)
  func loadValue(of record: Record, readsFiles: Bool = true) throws(ApplyError) -> [UInt8] {
    guard record.isExternal else { return [UInt8](record.value) }
    return try loadEncoding(of: record, readsFiles: readsFiles).withUnsafeBytes { [UInt8](record.value(in: $0)) }
  }
}
