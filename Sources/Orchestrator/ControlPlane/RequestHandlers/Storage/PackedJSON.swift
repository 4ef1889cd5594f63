import CLZ4

/// An object's JSON as the cache keeps it: plain, or as an LZ4 block whose dictionary is the JSON of a similar object.
///
/// The pods of one template differ in a few names, addresses and times, so a block is a small part of the text.
struct PackedJSON: Sendable {
  /// The plain JSON if `block` is empty. Otherwise the LZ4 dictionary, shared with other objects.
  private let dictionary: [UInt8]
  private let block: [UInt8]
  /// Bytes of the text.
  let count: Int

  init(plain text: [UInt8]) {
    (dictionary, block, count) = (text, [], text.count)
  }

  /// Compresses a text with the dictionary of `similar`. The text stays plain unless it shrinks to a third or less.
  init(_ text: [UInt8], like similar: PackedJSON) {
    // Its 16 KiB stay uninitialized: loading a dictionary resets them.
    let stream = UnsafeMutablePointer<LZ4_stream_t>.allocate(capacity: 1)
    defer { stream.deallocate() }
    let block = withUnsafeTemporaryAllocation(of: CChar.self, capacity: text.count / 3 + 1) { room in
      // The stream points into the dictionary.
      let size = similar.dictionary.withCharacters { dictionary, length in
        LZ4_loadDict(stream, dictionary, length)
        return text.withCharacters {
          LZ4_compress_fast_continue(stream, $0, room.baseAddress, $1, Int32(room.count), 1)
        }
      }
      return [UInt8](UnsafeRawBufferPointer(start: room.baseAddress, count: Int(max(size, 0))))
    }
    (dictionary, self.block, count) = (block.isEmpty ? text : similar.dictionary, block, text.count)
  }

  var isPacked: Bool { !block.isEmpty }

  /// The memory that is this object's own.
  var heldBytes: Int { isPacked ? block.count : count }

  var text: [UInt8] {
    guard isPacked else { return dictionary }
    return Array(unsafeUninitializedCapacity: count) { room, length in
      unpack(into: UnsafeMutableRawBufferPointer(room))
      length = count
    }
  }

  func append(to bytes: inout [UInt8]) {
    guard isPacked else { return bytes.append(contentsOf: dictionary) }
    #if compiler(>=6.3)
      bytes.append(addingCapacity: count) { room in
        room.withUnsafeMutableBufferPointer { room, length in
          unpack(into: UnsafeMutableRawBufferPointer(room))
          length = count
        }
      }
    #else
      bytes += repeatElement(0, count: count)
      bytes.withUnsafeMutableBytes { unpack(into: UnsafeMutableRawBufferPointer(rebasing: $0.suffix(count))) }
    #endif
  }

  private func unpack(into room: UnsafeMutableRawBufferPointer) {
    let start = room.assumingMemoryBound(to: CChar.self).baseAddress
    let size = dictionary.withCharacters { dictionary, length in
      block.withCharacters { LZ4_decompress_safe_usingDict($0, start, $1, Int32(count), dictionary, length) }
    }
    precondition(size == count, "an object in the watch cache is damaged")
  }
}

extension [UInt8] {
  fileprivate func withCharacters<Result>(_ body: (UnsafePointer<CChar>?, Int32) -> Result) -> Result {
    withUnsafeBytes { body($0.assumingMemoryBound(to: CChar.self).baseAddress, Int32($0.count)) }
  }
}
