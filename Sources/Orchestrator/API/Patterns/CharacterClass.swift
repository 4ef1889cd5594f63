/// Characters that a step of a pattern takes.
struct CharacterClass: Sendable {
  /// Of code points: a pattern may name surrogates, which no text has.
  private var ranges: [ClosedRange<UInt32>] = []
  private var parts: [CharacterClass] = []
  private var categories: Set<Unicode.GeneralCategory> = []
  private var property: UnicodeProperty?
  var isNegated = false
  /// Capital and small letters are the same.
  var ignoresCase = false

  static let digits = CharacterClass(["0"..."9"])
  static let blanks = CharacterClass(["\t"..."\n", "\u{c}"..."\r", " "..." "])
  static let words = CharacterClass(["0"..."9", "A"..."Z", "a"..."z", "_"..."_"])
  static let lineEnds = CharacterClass(["\n"..."\n"])
  static let none = CharacterClass([])

  init(_ ranges: [ClosedRange<Unicode.Scalar>]) {
    self.ranges = ranges.map { $0.lowerBound.value...$0.upperBound.value }
  }
  init(categories: Set<Unicode.GeneralCategory>) { self.categories = categories }

  var negated: CharacterClass {
    var other = self
    other.isNegated.toggle()
    return other
  }

  mutating func insert(_ range: ClosedRange<UInt32>) { ranges.append(range) }
  mutating func insert(_ part: CharacterClass) { parts.append(part) }

  func contains(_ scalar: Unicode.Scalar) -> Bool {
    var isHere = includes(scalar)
    if !isHere, ignoresCase {
      let properties = scalar.properties
      isHere = [properties.lowercaseMapping, properties.uppercaseMapping].contains { text in
        text.unicodeScalars.count == 1 && text.unicodeScalars.first.map(includes) ?? false
      }
    }
    return isHere != isNegated
  }

  private func includes(_ scalar: Unicode.Scalar) -> Bool {
    ranges.contains { $0.contains(scalar.value) } || parts.contains { $0.contains(scalar) }
      || !categories.isEmpty && categories.contains(scalar.properties.generalCategory)
      || property?.contains(scalar) == true
  }

  // MARK: Names

  /// `[:alpha:]`; nil for no such class.
  static func posix(_ name: String) -> CharacterClass? {
    switch name {
    case "alnum": CharacterClass(["0"..."9", "A"..."Z", "a"..."z"])
    case "alpha": CharacterClass(["A"..."Z", "a"..."z"])
    case "ascii": CharacterClass(["\0"..."\u{7f}"])
    case "blank": CharacterClass(["\t"..."\t", " "..." "])
    case "cntrl": CharacterClass(["\0"..."\u{1f}", "\u{7f}"..."\u{7f}"])
    case "digit": digits
    case "graph": CharacterClass(["!"..."~"])
    case "lower": CharacterClass(["a"..."z"])
    case "print": CharacterClass([" "..."~"])
    case "punct": CharacterClass(["!"..."/", ":"..."@", "["..."`", "{"..."~"])
    case "space": CharacterClass(["\t"..."\r", " "..." "])
    case "upper": CharacterClass(["A"..."Z"])
    case "word": words
    case "xdigit": CharacterClass(["0"..."9", "A"..."F", "a"..."f"])
    default: nil
    }
  }

  /// `\p{Lu}` or `\p{Greek}`, by general category or script; nil for no such one.
  static func unicode(_ name: String) -> CharacterClass? {
    if name.isEmpty { return nil }
    if name == "Any" { return none.negated }
    if name == "ASCII" { return posix("ascii") }
    if name == "Assigned" { return CharacterClass(categories: [.unassigned]).negated }
    let found = unicodeCategories.filter { $0.name.hasPrefix(name) }.map(\.category)
    if !found.isEmpty { return CharacterClass(categories: Set(found)) }
    var own = none
    own.property = UnicodeProperty.named(name)
    return own.property == nil ? nil : own
  }

  private static let unicodeCategories: [(name: String, category: Unicode.GeneralCategory)] = [
    ("Lu", .uppercaseLetter), ("Ll", .lowercaseLetter), ("Lt", .titlecaseLetter),
    ("Lm", .modifierLetter),
    ("Lo", .otherLetter), ("Mn", .nonspacingMark), ("Mc", .spacingMark), ("Me", .enclosingMark),
    ("Nd", .decimalNumber), ("Nl", .letterNumber), ("No", .otherNumber),
    ("Pc", .connectorPunctuation),
    ("Pd", .dashPunctuation), ("Ps", .openPunctuation), ("Pe", .closePunctuation),
    ("Pi", .initialPunctuation),
    ("Pf", .finalPunctuation), ("Po", .otherPunctuation), ("Sm", .mathSymbol),
    ("Sc", .currencySymbol),
    ("Sk", .modifierSymbol), ("So", .otherSymbol), ("Zs", .spaceSeparator), ("Zl", .lineSeparator),
    ("Zp", .paragraphSeparator), ("Cc", .control), ("Cf", .format), ("Co", .privateUse),
    ("Cs", .surrogate), ("Cn", .unassigned),
  ]
}
