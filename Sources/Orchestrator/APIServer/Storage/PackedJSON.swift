import CLZ4
import KubeAPI
import Synchronization

/// An object's JSON as the cache keeps it: plain, or as an LZ4 block whose dictionary is the JSON of a similar object.
///
/// The pods of one template differ in a few names, addresses and times, so a block is a small part of the text.
struct PackedJSON: Sendable {
  /// The text itself where there is no block. Otherwise shared with other objects.
  private let dictionary: [UInt8]
  private let block: [UInt8]
  /// Bytes of the text.
  let count: Int

  init(plain text: [UInt8]) {
    (dictionary, block, count) = (text, [], text.count)
  }

  /// Packs a text with the dictionary of `similar`. It stays plain unless that leaves a third of it at most.
  init(_ text: [UInt8], like similar: PackedJSON) {
    var stream = LZ4_stream_t()
    let block = withUnsafeTemporaryAllocation(of: CChar.self, capacity: text.count / 3 + 1) { room in
      // The stream points into the dictionary.
      let size = similar.dictionary.withCharacters { dictionary, length in
        LZ4_loadDict(&stream, dictionary, length)
        return text.withCharacters {
          LZ4_compress_fast_continue(&stream, $0, room.baseAddress, $1, Int32(room.count), 1)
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
    bytes.append(addingCapacity: count) { room in
      room.withUnsafeMutableBufferPointer { room, length in
        unpack(into: UnsafeMutableRawBufferPointer(room))
        length = count
      }
    }
  }

  private func unpack(into room: UnsafeMutableRawBufferPointer) {
    let start = room.assumingMemoryBound(to: CChar.self).baseAddress
    let size = dictionary.withCharacters { dictionary, length in
      block.withCharacters { LZ4_decompress_safe_usingDict($0, start, $1, Int32(count), dictionary, length) }
    }
    precondition(size == count, "an object in the watch cache is damaged")
  }
}

/// Finds each object a similar one to be packed with: the last plain one whose key is the same up to its last dash.
final class ObjectPacker: Sendable {
  enum Limits {
    /// Smaller objects gain too little. Larger ones are rare, and LZ4 looks back only 64 KiB.
    static let objectBytes = 768...(32 << 10)
    /// Samples that are remembered. Beyond this all are forgotten.
    static let samples = 2_048
  }

  private let samples = Mutex<[String: (json: PackedJSON, labels: Value)]>([:])

  /// - Returns: the object's JSON, and its labels, in the sample's storage where they are the same.
  func pack(_ text: [UInt8], labels: Value, at key: String) -> (json: PackedJSON, labels: Value) {
    // A dictionary outlives its object, which a Secret must not.
    guard Limits.objectBytes.contains(text.count), !key.utf8.starts(with: "/registry/secrets/".utf8),
      let end = key.utf8.lastIndex(where: { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "/") })
    else { return (PackedJSON(plain: text), labels) }
    let stem = String(key[..<end])
    let sample = samples.withLock { $0[stem] }
    let json = sample.map { PackedJSON(text, like: $0.json) } ?? PackedJSON(plain: text)
    let packed = (json, sample.flatMap { $0.labels == labels ? .some($0.labels) : .none } ?? labels)
    if json.isPacked { return packed }
    samples.withLock { samples in
      if samples.count >= Limits.samples { samples = [:] }
      samples[stem] = packed
    }
    return packed
  }
}

extension [UInt8] {
  fileprivate func withCharacters<Result>(_ body: (UnsafePointer<CChar>?, Int32) -> Result) -> Result {
    withUnsafeBytes { body($0.assumingMemoryBound(to: CChar.self).baseAddress, Int32($0.count)) }
  }
}
