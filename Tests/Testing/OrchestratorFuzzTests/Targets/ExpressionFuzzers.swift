import Primitives

@testable import CEL
@testable import KubeAPI
@testable import KubeSchema
@testable import Patterns

/// A CEL expression is either rejected with the position of its error, or means the same in parentheses. Its cost is
/// exact: evaluation succeeds with that budget, and no operator hides the error when a smaller budget runs out.
enum ExpressionFuzzer: Fuzzer {
  private static let environment = Environment(functions: .kubernetes, variables: [("self", .dynamic)])
  private static let object: Value = [
    "name": "web-1", "size": 3, "ratio": 0.5, "tags": ["a", "b"], "labels": ["app": "web"],
    "items": [["n": 1], ["n": 2]],
  ]

  static func run(_ bytes: [UInt8]) -> Bool {
    let program: Program
    do throws(CompilationError) { program = try environment.compile(bytes.text) } catch {
      invariant(error.description.hasPrefix("ERROR: <input>:"), "a refusal that names no place")
      return false
    }
    let budget = 20_000
    let (result, cost) = evaluate(program, budget: budget)
    // The added parentheses may exceed the nesting limit.
    if let enclosed = try? environment.compile("(\(bytes.text)\n)") {
      invariant(evaluate(enclosed, budget: budget) == (result, cost), "parentheses change an expression")
    } else {
      invariant(bytes.count >= Parser.Limits.depth, "an expression is refused in parentheses")
    }
    guard case .success = result else { return false }
    invariant(cost <= budget && evaluate(program, budget: cost).result == result, "a cost that isn't enough")
    invariant(cost == 0 || evaluate(program, budget: cost - 1).result == .failure(.overBudget), "a budget is overdrawn")
    return true
  }

  private static func evaluate(_ program: Program, budget: Int) -> (result: Result<String, EvaluationError>, cost: Int)
  {
    var meter = Meter(limit: budget)
    do throws(EvaluationError) {
      let datum = try program.evaluate(["self": Datum(object)], &meter)
      return (.success("\(datum.typeName) \(datum.plainText) \(datum.size)"), meter.spent)
    } catch {
      return (.failure(error), meter.spent)
    }
  }

  /// Lists, so that every part is evaluated.
  static let seeds: [[UInt8]] = [
    "self.size * 2 - 7 / 2 % 3 > -1 && !(self.ratio >= 1.5e0) || 1u + 0x2u == 3u ? self.name : r'a' + \"\\u00e9\" // c",
    "[self.items.all(i, i.n < 3), self.tags.exists_one(t, t in ['a']), has(self.labels.app), self.?x.orValue(1) == 1]",
    "self.items.filter(i, i.n > 0).map(i, [i.n, 2]).flatten(1).distinct().sort().slice(0, 1).reverse().sum()",
    "{'a': 1, ?'b': optional.of(2)}.transformMap(k, v, v + lists.range(3)[1]).size()",
    "['abc'.substring(1, 2), 'abc'.charAt(0), 'aba'.replace('a', 'cc', 1), 'a,b'.split(',', 2).join('-').upperAscii()]",
    "['abc'.indexOf('b', 0), 'abc'.lastIndexOf('c', 2), int('12'), int(2.5), int(3u), size(b'\\xff' + bytes('a'))]",
    "'%s %d %.2f %e %x %b'.format([[1, {'a': 2.5}], 2, 3.0, 4.0, 'a', 5]) + string(double('1e3')) + string(uint(7))",
    "[(timestamp('2026-01-02T03:04:05Z') + duration('1h30m')).getHours('+02:00'), int(timestamp(5)), "
      + "(timestamp(9) - timestamp(1) - duration('-2s')).getMilliseconds(), timestamp(0).getDayOfYear()]",
    "[self.name.find('[0-9]+'), self.name.findAll('[a-z]', 2)[1], string('a'.matches('^(a|b){1,3}$'))]",
    "[quantity('1Gi').add(5).sub(quantity('500m')).compareTo(quantity('2e3')), quantity('50k').asInteger()]",
    "[cidr('10.0.0.0/8').containsIP(ip('10.1.2.3')), ip('2001:db8::1').isLoopback(), sets.contains([1, 2], [2])]",
    "[url('https://a.example.com:80/b%20c?d=1&d=2').getQuery()['d'][0], url('https://[::1]/').getHostname()]",
    "[semver('1.2.3-rc.1+b5').isLessThan(semver('v01.3', true)), format.dns1123Label().validate('a').hasValue()]",
  ].bytes
}

/// A regular expression, a line feed, and a text. The matcher agrees with a plain reading of the expression's parts, and a
/// quoted text matches itself.
enum PatternFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    let lines = bytes.split(separator: 0x0A, maxSplits: 1, omittingEmptySubsequences: false).map(Array.init)
    let (source, text) = (lines[0].text, Array(lines.dropFirst().joined().prefix(40)).text)
    let quoted = text.unicodeScalars.map { "\\x{\(String($0.value, radix: 16))}" }.joined()
    invariant((try? Pattern("\\A\(quoted)\\z"))?.isMatch(in: text) == true, "a text doesn't match itself")
    var parser = PatternParser(source)
    guard let pattern = try? Pattern(source), let part = try? parser.parse() else { return false }
    let scalars = Array(text.unicodeScalars)
    let isMatch = !ends(of: part, from: Set(0...scalars.count), in: scalars).isEmpty
    invariant(pattern.isMatch(in: text) == isMatch, "the matcher disagrees with the expression")
    let found = pattern.matches(in: text)
    invariant(found.isEmpty != isMatch, "finding disagrees with matching")
    invariant(found.joined().utf8.count <= text.utf8.count, "matches overlap")
    return true
  }

  /// Where a part can end if it begins at one of `starts`.
  private static func ends(of part: PatternPart, from starts: Set<Int>, in text: [Unicode.Scalar]) -> Set<Int> {
    if starts.isEmpty { return [] }
    switch part {
    case .character(let own): return Set(starts.filter { $0 < text.count && own.contains(text[$0]) }.map { $0 + 1 })
    case .place(let place): return starts.filter { holds(place, text[..<$0].last, text[$0...].first) }
    case .mark: return starts
    case .sequence(let parts): return parts.reduce(starts) { ends(of: $1, from: $0, in: text) }
    case .alternatives(let parts): return Set(parts.flatMap { ends(of: $0, from: starts, in: text) })
    case .repeated(let part, let least, let most, _):
      var all = (0..<least).reduce(starts) { places, _ in ends(of: part, from: places, in: text) }
      var new = all
      for _ in least..<(most ?? least + text.count) {
        new = ends(of: part, from: new, in: text).subtracting(all)
        if new.isEmpty { break }
        all.formUnion(new)
      }
      return all
    }
  }

  private static func holds(_ place: PatternPart.Place, _ before: Unicode.Scalar?, _ after: Unicode.Scalar?) -> Bool {
    let isBorder = [before, after].count { $0.map(CharacterClass.words.contains) ?? false } == 1
    return switch place {
    case .textStart: before == nil
    case .textEnd: after == nil
    case .lineStart: before ?? "\n" == "\n"
    case .lineEnd: after ?? "\n" == "\n"
    case .wordBorder: isBorder
    case .noWordBorder: !isBorder
    }
  }

  static let seeds: [[UInt8]] = [
    "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$\nweb-1", "(a+)+?b|(?:c*d?){2,}\\b\naaab ccd",
    "(?im)^(?P<n>\\w+)\\s*=\\B.$\nx\nKey ==", "[^\\d[:upper:]\\p{Greek}]\\PL\\x41\\101\\Q.*\\E(?s-i:.)\\z\né1AA.*\n",
  ].bytes
}
