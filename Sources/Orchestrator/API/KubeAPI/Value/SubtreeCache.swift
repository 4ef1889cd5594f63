import Glibc
import Synchronization

/// Parses objects that resemble each other, and lets them share the parts that they have in common.
///
/// The pods of one template differ in a few names, addresses and times. The cache remembers the text and the value of
/// the last array or object at each path, for each `generateName`. Where the input begins with that text, the parser takes
/// the value and skips the text. That saves both the parsing and the memory, which is several times that of the JSON.
///
/// A slot is only a guess, and the comparison of the bytes decides: a collision costs time, never a wrong value.
/// Values stay here after their objects are gone, so Secrets must not come through.
public final class SubtreeCache: Sendable {
  enum Limits {
    static let slotBits = 12
    /// Longer texts aren't remembered. With the number of slots this bounds the memory.
    static let textBytes = 4 << 10
  }

  /// The table, while one parser has it to itself.
  struct Slots {
    fileprivate struct Slot {
      var text: [UInt8] = []
      var value = Value.null
    }

    fileprivate let slots: UnsafeMutableBufferPointer<Slot>

    /// A hash of the next step of a path.
    static func hash(_ step: UInt64, after path: UInt64) -> UInt64 {
      ((path << 5 | path >> 59) ^ step) &* 0x9E37_79B9_7F4A_7C15
    }

    /// A hash of a text's length and its two ends.
    static func hash(_ text: UnsafeRawBufferPointer) -> UInt64 {
      guard text.count >= 8 else { return text.reduce(0) { $0 << 8 | UInt64($1) } }
      let last = text.loadUnaligned(fromByteOffset: text.count - 8, as: UInt64.self)
      return hash(last, after: hash(text.loadUnaligned(as: UInt64.self), after: UInt64(text.count)))
    }

    /// The value whose text `input` begins with, and the length of that text.
    func find(_ hash: UInt64, at input: UnsafeRawBufferPointer) -> (value: Value, length: Int)? {
      let index = Int(hash >> (64 - Limits.slotBits))
      let length = slots[index].text.count
      guard length > 0, length <= input.count, let first = input.baseAddress,
        memcmp(first, slots[index].text, length) == 0
      else { return nil }
      return (slots[index].value, length)
    }

    /// - Parameter text: a whole array, object or string, including its closing delimiter.
    func remember(_ value: Value, as text: UnsafeRawBufferPointer, _ hash: UInt64) {
      guard text.count <= Limits.textBytes else { return }
      let index = Int(hash >> (64 - Limits.slotBits))
      slots[index].text.removeAll(keepingCapacity: true)
      slots[index].text.append(contentsOf: text)
      slots[index].value = value
    }
  }

  /// Empty until the first use.
  private let slots = Mutex<[Slots.Slot]>([])

  public init() {}

  /// - Parameter place: the position in the JSON of the objects whose `metadata.managedFields` are dropped; nil keeps
  ///   those fields.
  public func parse(_ bytes: UnsafeRawBufferPointer, withoutManagers place: Value.ObjectPlace?) throws(JSONError)
    -> Value
  {
    try withSlots { slots throws(JSONError) in
      var parser = JSONParser(bytes, managedDepth: place?.rawValue ?? 0, cache: slots)
      return try parser.parse()
    }
  }

  func withSlots<Parsed: Sendable>(_ body: (Slots) throws(JSONError) -> Parsed) throws(JSONError) -> Parsed {
    try slots.withLock { slots throws(JSONError) in
      if slots.isEmpty { slots = Array(repeating: Slots.Slot(), count: 1 << Limits.slotBits) }
      return try slots.withUnsafeMutableBufferPointer { slots throws(JSONError) in try body(Slots(slots: slots)) }
    }
  }
}
