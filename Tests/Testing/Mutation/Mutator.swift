import Primitives

/// Makes inputs for a fuzz target from its seeds, without feedback from coverage. One seed number is one sequence.
///
/// Damaged bytes seldom get past a text format's grammar, so most inputs are edited token by token instead.
public struct Mutator {
  private typealias Token = ArraySlice<UInt8>

  private enum TokenKind: Hashable {
    case number, word, other

    init(_ byte: UInt8) {
      switch Unicode.Scalar(byte) {
      case "0"..."9": self = .number
      case "a"..."z", "A"..."Z": self = .word
      default: self = .other
      }
    }
  }

  /// The ends of the integer types, and characters that Swift's `String` joins or folds.
  private static let extremes: [TokenKind: [String]] = [
    .number: [
      "0", "-0", "-1", "255", "256", "65536", "2147483647", "-2147483648", "4294967296", "9223372036854775807",
      "-9223372036854775808", "18446744073709551615", "1e308", "0.5",
    ],
    .word: ["", "\u{E9}", "e\u{301}", "\u{301}", "\u{600}", "\u{212A}", "\u{1F600}", "null"],
    .other: ["\0", "\r\n", "\t", "\u{85}", "\u{2028}", "\u{FEFF}"],
  ]

  private let seeds: [[UInt8]]
  /// The seeds, cut into runs of digits, runs of letters, and single other bytes.
  private let tokenized: [[Token]]
  private let vocabulary: [TokenKind: [Token]]
  private var random: RandomSource

  /// - Parameter seeds: at least one, and none empty.
  public init(seeds: [[UInt8]], seed: UInt64) {
    self.seeds = seeds
    tokenized = seeds.map(Self.tokens)
    vocabulary = Dictionary(grouping: tokenized.joined(), by: Self.kind)
    random = RandomSource(seed: seed)
  }

  public mutating func next() -> [UInt8] {
    if random.oneIn(4) { return Self.damaged(seeds, &random) }
    return edited(pick(tokenized))
  }

  /// Another input with a few of its tokens edited. New tokens come from the seeds.
  public mutating func edited(_ input: [UInt8]) -> [UInt8] { edited(Self.tokens(of: input)) }

  private mutating func edited(_ original: [Token]) -> [UInt8] {
    var tokens: [Token] = original
    for _ in 0...random.below(4) where !tokens.isEmpty {
      let range = run(in: tokens)
      let (first, kind) = (range.lowerBound, Self.kind(of: tokens[range.lowerBound]))
      switch random.below(10) {
      case 0...3: tokens[first] = pick(vocabulary[kind] ?? [[]])
      case 4...5: tokens[first] = Token(pick(Self.extremes[kind] ?? [""]).utf8)
      case 6:
        let numbers = tokens.indices.filter { Self.kind(of: tokens[$0]) == .number }
        if !numbers.isEmpty { tokens[pick(numbers)] = Token(pick(Self.extremes[.number] ?? [""]).utf8) }
      case 7: tokens.removeSubrange(range)
      case 8: tokens.insert(contentsOf: repeatElement(tokens[range], count: pick([1, 1, 2, 40])).joined(), at: first)
      default:
        let other = pick(tokenized)
        tokens.replaceSubrange(range, with: other[run(in: other)])
      }
    }
    return Array(tokens.joined())
  }

  /// A damaged copy of a seed, or noise.
  public static func damaged(_ seeds: [[UInt8]], _ random: inout RandomSource) -> [UInt8] {
    var bytes = seeds[Int(random.below(UInt64(seeds.count)))]
    if random.oneIn(8) {
      bytes = (0..<random.below(200)).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }
    if random.oneIn(4) { bytes += seeds[Int(random.below(UInt64(seeds.count)))] }
    for _ in 0..<random.below(6) where !bytes.isEmpty {
      let place = Int(random.below(UInt64(bytes.count)))
      switch random.below(6) {
      case 0: bytes[place] = UInt8(truncatingIfNeeded: random.next())
      case 1: bytes[place] = [0, 0x7F, 0x80, 0xFF][Int(random.below(4))]
      case 2: bytes[place] ^= 1 << UInt8(random.below(8))
      case 3: bytes.remove(at: place)
      case 4: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: place)
      default: bytes.removeLast(Int(random.below(UInt64(bytes.count))))
      }
    }
    return bytes
  }

  private mutating func pick<Element>(_ elements: [Element]) -> Element {
    elements[Int(random.below(UInt64(elements.count)))]
  }

  /// One to twelve tokens in a row.
  private mutating func run(in tokens: [Token]) -> Range<Int> {
    let start = Int(random.below(UInt64(tokens.count)))
    return start..<min(tokens.count, start + 1 + Int(random.below(12)))
  }

  private static func kind(of token: Token) -> TokenKind { TokenKind(token.last ?? 0) }

  private static func tokens(of bytes: [UInt8]) -> [Token] {
    var tokens: [Token] = []
    var rest = bytes[...]
    while let first = rest.first.map(TokenKind.init) {
      let token = first == .other ? rest.prefix(1) : rest.prefix { TokenKind($0) == first }
      tokens.append(token)
      rest = rest.dropFirst(token.count)
    }
    return tokens
  }
}
