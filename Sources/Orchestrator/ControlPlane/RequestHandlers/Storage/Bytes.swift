import Glibc

// Keys are compared at every look-up, whole objects at every write: by the system, which takes many bytes at a time.

extension String {
  /// Compares this text with another one byte by byte, as the store does; Swift's own order is Unicode's.
  ///
  /// - Returns: less than zero where this one comes first, zero where they are the same.
  func byteOrder(to other: UnsafeBufferPointer<UInt8>) -> Int {
    var text = self
    return text.withUTF8 { own in
      let length = min(own.count, other.count)
      if length > 0, let first = own.baseAddress, let second = other.baseAddress {
        let order = memcmp(first, second, length)
        if order != 0 { return Int(order) }
      }
      return own.count - other.count
    }
  }
}

extension [UInt8] {
  func hasSameBytes(as other: [UInt8]) -> Bool {
    guard count == other.count else { return false }
    return withUnsafeBytes { own in
      other.withUnsafeBytes { other in
        guard let first = own.baseAddress, let second = other.baseAddress else { return true }
        return memcmp(first, second, own.count) == 0
      }
    }
  }
}
