/// A regular expression with capture groups that matches the start of a byte string, such as a request's path.
///
/// It backtracks, but takes each branch at most once per position, so the work is at most the product of the lengths of
/// text and program. The caller's budget bounds that product. ASCII letters match in either case; `.` matches any byte.
public struct BytePattern: Sendable {
  public enum Limits {
    public static let sourceBytes: Int = 1_024
    public static let steps: Int = 4_096
  }

  /// The budget ran out before the answer was known.
  public struct OverBudget: Error {}

  private enum Step {
    /// One bit for each byte value.
    case byte(SIMD4<UInt64>)
    case place(PatternPart.Place)
    case mark(Int)
    case jump(Int)
    /// - Parameter row: counts the splits.
    case split(Int, Int, row: Int)
    case match
  }

  private var steps: [Step] = []
  private var splitCount: Int = 0
  private let groupCount: Int

  public var stepCount: Int { steps.count }

  public init(_ source: String) throws(PatternError) {
    guard source.utf8.count <= Limits.sourceBytes else { throw PatternError("expression too large", "") }
    // One scalar for each byte of the source.
    var parser = PatternParser(forBytes: String(String.UnicodeScalarView(source.utf8.map(Unicode.Scalar.init))))
    let program = try PatternProgram.compile(try parser.parse())
    guard program.count <= Limits.steps else { throw PatternError("expression too large", source) }
    groupCount = parser.groupCount ?? 0
    for step in program {
      switch step {
      case .character(let own): steps.append(.byte(Self.bits(of: own)))
      case .place(let place): steps.append(.place(place))
      case .mark(let slot): steps.append(.mark(slot))
      case .jump(let target): steps.append(.jump(target))
      case .match: steps.append(.match)
      case .split(let preferred, let other):
        steps.append(.split(preferred, other, row: splitCount))
        splitCount += 1
      }
    }
  }

  /// - Parameter budget: reduced by the steps taken.
  /// - Returns: each group's range, empty for an unused group; nil if the text doesn't match.
  public func groups(in text: UnsafeRawBufferPointer, budget: inout Int) throws(OverBudget) -> [Range<Int>]? {
    // `marks`, `visited` and `open` stay unallocated if the text doesn't match the pattern's literal prefix.
    var (marks, visited): ([Int], [UInt64]) = ([], [])
    // Branches still to take. A negative step restores the mark `~step` instead.
    var open: [(step: Int, position: Int)] = []
    var (step, position) = (0, 0)
    while budget > 0 {
      budget -= 1
      var isAlive = true
      step += 1
      switch steps[step - 1] {
      case .byte(let bits):
        isAlive = position < text.count && bits[Int(text[position] >> 6)] >> UInt64(text[position] & 63) & 1 == 1
        position += 1
      case .place(let place): isAlive = Self.holds(place, at: position, in: text)
      case .jump(let target): step = target
      case .mark(let slot):
        if marks.isEmpty { marks = Array(repeating: 0, count: 2 * groupCount) }
        open.append((~slot, marks[slot]))
        marks[slot] = position
      case .split(let preferred, let other, let row):
        if visited.isEmpty {
          let words = splitCount * (text.count + 1) / 64 + 1
          budget -= words
          guard budget > 0 else { throw OverBudget() }
          visited = Array(repeating: 0, count: words)
        }
        let bit = row * (text.count + 1) + position
        isAlive = visited[bit >> 6] >> UInt64(bit & 63) & 1 == 0
        visited[bit >> 6] |= 1 << UInt64(bit & 63)
        if isAlive { open.append((other, position)) }
        step = preferred
      case .match: return (0..<groupCount).map { marks.isEmpty ? 0..<0 : marks[2 * $0]..<marks[2 * $0 + 1] }
      }
      while !isAlive {
        guard let next = open.popLast() else { return nil }
        (step, position, isAlive) = (next.step, next.position, next.step >= 0)
        if !isAlive { marks[~step] = position }
      }
    }
    throw OverBudget()
  }

  private static func bits(of characters: CharacterClass) -> SIMD4<UInt64> {
    var plain = characters
    (plain.isNegated, plain.ignoresCase) = (false, false)
    var bits = SIMD4<UInt64>.zero
    for byte in UInt8.min...UInt8.max where plain.contains(Unicode.Scalar(byte)) {
      bits[Int(byte >> 6)] |= 1 << UInt64(byte & 63)
      if characters.ignoresCase, (byte | 0x20) &- 0x61 < 26 { bits[1] |= 1 << UInt64((byte ^ 0x20) & 63) }
    }
    return characters.isNegated ? ~bits : bits
  }

  private static func holds(_ place: PatternPart.Place, at position: Int, in text: UnsafeRawBufferPointer) -> Bool {
    func isWord(_ index: Int) -> Bool {
      text.indices.contains(index) && CharacterClass.words.contains(Unicode.Scalar(text[index]))
    }
    return switch place {
    case .textStart: position == 0
    case .textEnd: position == text.count
    case .lineStart: position == 0 || text[position - 1] == 0x0A
    case .lineEnd: position == text.count || text[position] == 0x0A
    case .wordBorder: isWord(position - 1) != isWord(position)
    case .noWordBorder: isWord(position - 1) == isWord(position)
    }
  }
}
