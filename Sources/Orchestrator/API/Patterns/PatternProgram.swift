/// Turns a regular expression into steps.
struct PatternProgram {
  enum Step: Sendable {
    case character(CharacterClass)
    case place(PatternPart.Place)
    case mark(Int)
    case jump(Int)
    /// Goes on in two ways, the first of which is preferred.
    case split(Int, Int)
    case match
  }

  /// How many steps there may be: repetitions of repetitions are many.
  private static let limit = 50_000
  /// How often a part may be repeated, with all repetitions around it: what matches nothing makes no steps, and takes its
  /// time all the same. The bound is RE2's.
  private static let mostRepetitions = 1_000

  /// How many parts may be compiled, each repetition counted: empty groups make no steps either.
  private static let mostParts: Int = 20 * limit

  private var steps: [Step] = []
  private var compiledParts: Int = 0

  static func compile(_ part: PatternPart) throws(PatternError) -> [Step] {
    var program = PatternProgram()
    try program.add(part)
    program.steps.append(.match)
    return program.steps
  }

  /// - Parameter times: how often what is around repeats the part.
  private mutating func add(_ part: PatternPart, times: Int = 1) throws(PatternError) {
    compiledParts += 1
    guard steps.count < Self.limit, compiledParts <= Self.mostParts else {
      throw PatternError("expression too large", "")
    }
    switch part {
    case .character(let own): steps.append(.character(own))
    case .place(let place): steps.append(.place(place))
    case .mark(let slot): steps.append(.mark(slot))
    case .sequence(let parts): for part in parts { try add(part, times: times) }
    case .alternatives(let parts): try add(alternatives: parts, times: times)
    case .repeated(let part, let least, let most, let isLazy):
      let times = max(most ?? least, 1).multipliedReportingOverflow(by: times)
      guard !times.overflow, times.partialValue <= Self.mostRepetitions else {
        let end = most == least ? "" : ",\(most.map(String.init) ?? "")"
        throw PatternError("invalid repeat count", "{\(least)\(end)}")
      }
      let inside = times.partialValue
      for _ in 0..<least { try add(part, times: inside) }
      guard let most else { return try addLoop(part, times: inside, isLazy: isLazy) }
      var splits: [Int] = []
      for _ in least..<most {
        splits.append(steps.count)
        steps.append(.match)
        try add(part, times: inside)
      }
      for split in splits { steps[split] = Self.split(split + 1, steps.count, isLazy: isLazy) }
    }
  }

  private static func split(_ inside: Int, _ behind: Int, isLazy: Bool) -> Step {
    isLazy ? .split(behind, inside) : .split(inside, behind)
  }

  private mutating func addLoop(_ part: PatternPart, times: Int, isLazy: Bool) throws(PatternError) {
    let start = steps.count
    steps.append(.match)
    try add(part, times: times)
    steps.append(.jump(start))
    steps[start] = Self.split(start + 1, steps.count, isLazy: isLazy)
  }

  private mutating func add(alternatives parts: [PatternPart], times: Int) throws(PatternError) {
    var ends: [Int] = []
    for part in parts.dropLast() {
      let split = steps.count
      steps.append(.match)
      try add(part, times: times)
      ends.append(steps.count)
      steps.append(.match)
      steps[split] = .split(split + 1, steps.count)
    }
    if let last = parts.last { try add(last, times: times) }
    for end in ends { steps[end] = .jump(steps.count) }
  }
}

/// Follows a pattern's steps through a text, all ways at once.
struct PatternMatcher {
  private struct Way {
    let step: Int
    /// Where its match begins.
    let start: Int
  }

  private let steps: [PatternProgram.Step]
  private let text: [Unicode.Scalar]
  /// Where a step was last put on a list, so that it is there once.
  private var seen: [Int]
  private var generation = 0

  init(_ steps: [PatternProgram.Step], _ text: [Unicode.Scalar]) {
    self.steps = steps
    self.text = text
    seen = Array(repeating: -1, count: steps.count)
  }

  /// The first match from a place on: of those that begin there, the preferred one.
  ///
  /// - Parameter isAnyEnough: the caller wants to know only whether there is one.
  mutating func match(from start: Int, isAnyEnough: Bool = false) -> Range<Int>? {
    var found: Range<Int>?
    /// The ways that are open at a place, and at the next one, the preferred ones first.
    var (ways, next) = ([Way](), [Way]())
    generation += 1
    for place in start...text.count {
      // Matches that begin later are worth less than all that are under way.
      if found == nil { follow(0, from: place, at: place, into: &ways) }
      if ways.isEmpty, found != nil { break }
      generation += 1
      next.removeAll(keepingCapacity: true)
      search: for way in ways {
        switch steps[way.step] {
        case .match:
          found = way.start..<place
          if isAnyEnough { return found }
          // The ways behind this one are worth less.
          break search
        case .character(let own) where place < text.count && own.contains(text[place]):
          follow(way.step + 1, from: way.start, at: place + 1, into: &next)
        default: break
        }
      }
      swap(&ways, &next)
    }
    return found
  }

  /// Puts the steps that read something on a list, going on from one that doesn't.
  private mutating func follow(_ first: Int, from start: Int, at place: Int, into list: inout [Way])
  {
    var open = [first]
    while let step = open.popLast() {
      if seen[step] == generation { continue }
      seen[step] = generation
      switch steps[step] {
      case .mark: open.append(step + 1)
      case .jump(let target): open.append(target)
      case .split(let preferred, let other): open += [other, preferred]
      case .place(let wanted): if isAt(wanted, place) { open.append(step + 1) }
      case .character, .match: list.append(Way(step: step, start: start))
      }
    }
  }

  private func isAt(_ wanted: PatternPart.Place, _ place: Int) -> Bool {
    switch wanted {
    case .textStart: place == 0
    case .textEnd: place == text.count
    case .lineStart: place == 0 || text[place - 1] == "\n"
    case .lineEnd: place == text.count || text[place] == "\n"
    case .wordBorder: isWord(place - 1) != isWord(place)
    case .noWordBorder: isWord(place - 1) == isWord(place)
    }
  }

  private func isWord(_ place: Int) -> Bool {
    text.indices.contains(place) && CharacterClass.words.contains(text[place])
  }
}
