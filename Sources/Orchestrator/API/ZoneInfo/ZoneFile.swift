import Primitives

/// One time zone of tzdata: the moments at which its offset changes, and a rule for the time after the last.
///
/// Source: RFC 8536, "The Time Zone Information Format (TZif)".
struct ZoneFile: Sendable {
  /// In ascending order. The first is at `Int64.min`.
  private let transitions: [(time: Int64, offset: Int64)]
  private let rule: ZoneRule?

  /// Nil unless the bytes are a whole TZif file.
  init?(_ bytes: [UInt8]) {
    /// Signed and big-endian.
    func number(at start: Int, _ width: Int) -> Int64 {
      bytes[start + 1..<start + width].reduce(Int64(Int8(bitPattern: bytes[start]))) { $0 << 8 | Int64($1) }
    }
    /// Reads a header. Everything up to `end` is there.
    func block(at start: Int, width: Int) -> (start: Int, times: Int, types: Int, end: Int)? {
      guard bytes.count >= start + 44, bytes[start...].starts(with: "TZif".utf8) else { return nil }
      // UT indicators, standard time indicators, leap seconds, transitions, types, characters.
      let counts = (0..<6).map { Int(UInt32(truncatingIfNeeded: number(at: start + 20 + 4 * $0, 4))) }
      let end = zip(counts, [1, 1, width + 4, width + 1, 6, 1]).reduce(start + 44) { $0 + $1.0 * $1.1 }
      return end <= bytes.count && counts[4] > 0 ? (start + 44, counts[3], counts[4], end) : nil
    }
    guard let first = block(at: 0, width: 4) else { return nil }
    // From version 2 on, a block with 64-bit times follows.
    let width = bytes[4] == 0 ? 4 : 8
    guard let data = width == 4 ? first : block(at: first.end, width: 8) else { return nil }
    let indexes = data.start + data.times * width
    let offsets = (0..<data.types).map { number(at: indexes + data.times + 6 * $0, 4) }
    let types = bytes[indexes..<indexes + data.times].map(Int.init)
    guard types.allSatisfy({ $0 < data.types }), offsets.allSatisfy({ abs($0) < 26 * 3_600 }) else { return nil }
    transitions =
      [(.min, offsets[0])] + types.enumerated().map { (number(at: data.start + $0 * width, width), offsets[$1]) }
    let footer = bytes[data.end...]
    rule = ZoneRule(String(decoding: footer.dropFirst().dropLast(), as: UTF8.self))
    guard width == 4 || footer.last == UInt8(ascii: "\n") && (rule != nil || footer.count == 2) else { return nil }
  }

  /// Seconds east of Greenwich.
  func offset(at time: Int64) -> Int64 {
    let next = transitions.partitioningIndex { $0.time > time }
    if next == transitions.count, let rule { return rule.offset(at: time) }
    return transitions[next - 1].offset
  }
}
