/// Parses the JSON of a list while it arrives, item by item. The pods of a large cluster are hundreds of megabytes.
///
/// Items come without `metadata.managedFields`.
public struct ListReader {
  /// The received bytes of an incomplete item, or of an incomplete string outside the items.
  private var pending: [UInt8] = []
  /// How far `pending` has been scanned.
  private var position = 0
  /// Objects and arrays that are open at `position`.
  private var depth = 0
  /// Whether `position` is within the list's one array.
  private var isInItems = false
  /// The list without its items.
  private var envelope: [UInt8] = []

  private let cache: SubtreeCache?

  public init(cache: SubtreeCache? = nil) { self.cache = cache }

  /// The bytes that this reader holds. The caller bounds them.
  public var heldBytes: Int { pending.count + envelope.count }

  /// Takes the next bytes, and hands out the items that end in them.
  public mutating func read(_ piece: [UInt8], item: (Value) -> Void) throws(JSONError) {
    var text = pending + piece
    let used = text.withUnsafeBytes { bytes in Result { () throws(JSONError) in try scan(bytes, item) } }
    text.removeFirst(try used.get())
    position -= try used.get()
    pending = text
  }

  /// The list with no items.
  ///
  /// - Throws: where the list was cut off.
  public func finish() throws(JSONError) -> Value { try Value(json: envelope + pending) }

  /// - Returns: the number of bytes consumed.
  private mutating func scan(_ bytes: UnsafeRawBufferPointer, _ item: (Value) -> Void) throws(JSONError) -> Int {
    var done = 0
    while position < bytes.count {
      let byte = bytes[position]
      // Most items are complete in the buffer, so try to parse first. Scan for an item's end only if that fails.
      if isInItems, depth == 2, byte == UInt8(ascii: "{"), let (value, length) = try? parseItem(bytes[position...]) {
        item(value)
        position += length
        done = position
        continue
      }
      let end = byte == UInt8(ascii: "\"") ? bytes.endOfString(from: position + 1) : position
      if end >= bytes.count { break }
      position = end + 1
      if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") { depth += 1 }
      if byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]") { depth -= 1 }
      if isInItems, depth > 2 { continue }
      let text = UnsafeRawBufferPointer(rebasing: bytes[done..<position])
      done = position
      if isInItems, depth == 2 {
        if byte == UInt8(ascii: "}") { item(try parseItem(text[...]).value) }
      } else {
        envelope += text
        isInItems = depth == 2 && byte == UInt8(ascii: "[")
      }
    }
    return done
  }

  /// The object that the bytes begin with.
  private func parseItem(_ bytes: Slice<UnsafeRawBufferPointer>) throws(JSONError) -> (value: Value, length: Int) {
    func parse(_ slots: SubtreeCache.Slots?) throws(JSONError) -> (value: Value, length: Int) {
      var parser = JSONParser(.init(rebasing: bytes), managedDepth: Value.ObjectPlace.whole.rawValue, cache: slots)
      return (try parser.parse(isPrefix: true), parser.position)
    }
    guard let cache else { return try parse(nil) }
    return try cache.withSlots { slots throws(JSONError) in try parse(slots) }
  }
}
