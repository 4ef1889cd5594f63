// Most bytes of JSON lie in strings. These functions pass over them eight at a time.

extension UnsafeRawBufferPointer {
  /// The end of the run of printable ASCII, without quotation marks and backslashes, that begins at `start`. The scan
  /// may stop up to seven bytes before the end of the buffer.
  @inline(__always)
  func endOfPlainText(from start: Int) -> Int {
    let ones: UInt64 = 0x0101_0101_0101_0101
    var next = start
    while next &+ 8 <= count {
      let word = UInt64(littleEndian: loadUnaligned(fromByteOffset: next, as: UInt64.self))
      let (quotes, backslashes) = (word ^ (ones &* 0x22), word ^ (ones &* 0x5C))
      // A subtraction sets the top bit of a byte that was too small. Its borrow may mark later bytes, never earlier ones.
      let marks = (word | (word &- ones &* 0x20) | (quotes &- ones) | (backslashes &- ones)) & (ones &* 0x80)
      if marks != 0 { return next &+ marks.trailingZeroBitCount / 8 }
      next &+= 8
    }
    return next
  }

  /// The index of the closing quotation mark of a string whose text begins at `start`; `count` or more if there is
  /// none.
  func endOfString(from start: Int) -> Int {
    var next = start
    while true {
      next = endOfPlainText(from: next)
      guard next < count, self[next] != UInt8(ascii: "\"") else { return next }
      next += self[next] == UInt8(ascii: "\\") ? 2 : 1
    }
  }
}
