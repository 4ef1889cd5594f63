import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// The same requests, made to the real etcd and to us, get the same answers, field by field.
  ///
  /// Each section of `Tests/EndToEnd/Store/surface.py` runs against a fresh store. That script masks what may differ
  /// (IDs, terms, times). Each deliberate difference from etcd 3.5 needs a row in the table of `differences.md` in the
  /// same folder, and each row must match a difference.
  @Suite(.serialized, .needs("python-clients", "etcd"))
  struct Surface {
    /// Sections whose answers don't depend on which member is asked.
    static let anyMember = ["transactions", "leases", "locks", "elections", "auth-rights"]
    /// Sections that go through the JSON gateway; see `UpstreamGateway`.
    static let recorded = ["gateway", "websocket", "clients"]
    static let sections =
      [
        "ranges", "writes", "compactions", "comparisons", "transactions", "sizes", "random-1", "random-2",
        "random-3", "random-4", "leases", "lease-order", "lease-expiry", "auth-users", "auth-rights",
        "maintenance", "alarms", "cluster", "locks", "elections", "gateway", "websocket", "endpoints", "clients",
      ]
      + ["creation", "filters", "past", "replaced", "future", "progress", "fragments", "half-closed"]
      .map { "watch-\($0)" }

    @Test(arguments: sections) func theAnswersAreEtcds(section: String) throws {
      let (etcd, ours) = try atOnce(
        { try answers(of: .etcd, members: 1, section) },
        { try answers(of: .martlet, members: anyMemberCount(section), section) })
      var differences = SurfaceAnswers.differences(section, etcd, ours)
      // An etcd 3.5.1 was seen to leave a call unanswered until that gave up. Another one is asked then.
      if differences.contains(where: { $0.etcd.contains("DEADLINE_EXCEEDED") }) {
        differences = SurfaceAnswers.differences(section, try answers(of: .etcd, members: 1, section), ours)
      }
      try check(section, differences)
    }

    private func anyMemberCount(_ section: String) -> Int {
      Self.anyMember.contains(section) ? 3 : 1
    }

    private func answers(
      of implementation: StoreCluster.Implementation, members: Int, _ section: String
    ) throws -> [SurfaceAnswers.Answer] {
      func ask(_ cluster: StoreCluster) throws -> String {
        try withExtendedLifetime(cluster) {
          try PythonClient.run("surface.py", [section, cluster.endpoints], seconds: 90)
        }
      }
      guard implementation == .etcd, Self.recorded.contains(section) else {
        return try SurfaceAnswers.parse(try ask(try StoreCluster(implementation, members: members)))
      }
      let lines = try UpstreamGateway.answers(section) { try ask($0).split(separator: "\n").map(String.init) }
      return try SurfaceAnswers.parse(lines.joined(separator: "\n"))
    }

    private func check(_ section: String, _ differences: [SurfaceAnswers.Difference]) throws {
      let documented = try DocumentedDifference.all().filter { $0.section == section }
      var unused = documented
      for difference in differences {
        if documented.contains(where: { $0.matches(difference) }) {
          unused.removeAll { $0.matches(difference) }
        } else {
          Issue.record("\(difference)")
        }
      }
      for row in unused { Issue.record("Tests/EndToEnd/Store/differences.md: nothing differs by \(row)") }
    }
  }
}

/// What `surface.py` printed, and where two runs of it differ.
enum SurfaceAnswers {
  struct Answer {
    var name: String
    var fields: Any
  }

  struct Difference: CustomStringConvertible {
    var section: String
    var answer: String
    var field: String
    var etcd: String
    var martlet: String
    var description: String {
      "\(section) | \(answer) | \(field) | etcd: \(etcd) | martlet: \(martlet)"
    }
  }

  static func parse(_ output: String) throws -> [Answer] {
    try output.split(separator: "\n").map { line in
      guard
        let object = try? JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any],
        let name = object["name"] as? String, let fields = object["answer"]
      else { throw ProgramError("the script failed:\n\(output.suffix(3_000))") }
      return Answer(name: name, fields: fields)
    }
  }

  static func differences(
    _ section: String, _ etcd: [Answer], _ martlet: [Answer]
  ) -> [Difference] {
    var result: [Difference] = []
    for (index, expected) in etcd.enumerated() {
      guard index < martlet.count, martlet[index].name == expected.name else {
        result.append(
          Difference(
            section: section, answer: expected.name, field: "-", etcd: text(expected.fields),
            martlet: index < martlet.count ? "answered \(martlet[index].name)" : "no answer"))
        break
      }
      compare(expected.fields, martlet[index].fields, path: []) { path, etcd, martlet in
        result.append(
          Difference(
            section: section, answer: expected.name, field: path.joined(separator: "."), etcd: etcd,
            martlet: martlet))
      }
    }
    if martlet.count > etcd.count {
      result.append(
        Difference(
          section: section, answer: martlet[etcd.count].name, field: "-", etcd: "no answer",
          martlet: text(martlet[etcd.count].fields)))
    }
    return result
  }

  private static func compare(
    _ etcd: Any, _ martlet: Any, path: [String], _ report: ([String], String, String) -> Void
  ) {
    if let etcd = etcd as? [String: Any], let martlet = martlet as? [String: Any] {
      for key in Set(etcd.keys).union(martlet.keys).sorted() {
        switch (etcd[key], martlet[key]) {
        case (let etcd?, let martlet?): compare(etcd, martlet, path: path + [key], report)
        case (let etcd, let martlet):
          report(path + [key], etcd.map(text) ?? "none", martlet.map(text) ?? "none")
        }
      }
    } else if let etcd = etcd as? [Any], let martlet = martlet as? [Any],
      etcd.count == martlet.count
    {
      for (index, pair) in zip(etcd, martlet).enumerated() {
        compare(pair.0, pair.1, path: path + ["\(index)"], report)
      }
    } else if text(etcd) != text(martlet) {
      report(path, text(etcd), text(martlet))
    }
  }

  static func text(_ value: Any) -> String {
    let options: JSONSerialization.WritingOptions = [
      .fragmentsAllowed, .sortedKeys, .withoutEscapingSlashes,
    ]
    let data = try? JSONSerialization.data(withJSONObject: value, options: options)
    return data.map { String(decoding: $0, as: UTF8.self) } ?? "\(value)"
  }
}

/// A row of the table of deliberate differences. `*` in a cell stands for anything.
struct DocumentedDifference: CustomStringConvertible {
  var section: String
  var answer: String
  var field: String
  var etcd: String
  var martlet: String
  var description: String { "\(section) | \(answer) | \(field) | \(etcd) | \(martlet)" }

  /// The rows that have six cells, of which the first is a section in code quotes.
  static func all() throws -> [DocumentedDifference] {
    let text = try String(contentsOfFile: "\(PythonClient.folder)/differences.md", encoding: .utf8)
    return text.split(separator: "\n").compactMap { line in
      guard line.hasPrefix("| `"), line.hasSuffix("|") else { return nil }
      let cells = line.dropFirst().dropLast().split(separator: "|", omittingEmptySubsequences: false)
        .map { cell in
          let cell = cell.drop { $0 == " " }
          let trimmed = String(cell.reversed().drop { $0 == " " }.reversed())
          return trimmed.hasPrefix("`") && trimmed.hasSuffix("`") && trimmed.count > 1
            ? String(trimmed.dropFirst().dropLast()) : trimmed
        }
      guard cells.count == 6, StoreConformance.Surface.sections.contains(cells[0]) else { return nil }
      return DocumentedDifference(
        section: cells[0], answer: cells[1], field: cells[2], etcd: cells[3], martlet: cells[4])
    }
  }

  func matches(_ difference: SurfaceAnswers.Difference) -> Bool {
    Self.matches(answer, difference.answer) && Self.matches(field, difference.field)
      && Self.matches(etcd, difference.etcd) && Self.matches(martlet, difference.martlet)
  }

  private static func matches(_ pattern: String, _ text: String) -> Bool {
    let parts = pattern.split(separator: "*", omittingEmptySubsequences: false)
    guard parts.count > 1 else { return pattern == text }
    var rest = Substring(text)
    for (index, part) in parts.enumerated() {
      if index == 0 {
        guard rest.hasPrefix(part) else { return false }
        rest = rest.dropFirst(part.count)
      } else if index == parts.count - 1 {
        return rest.hasSuffix(part)
      } else if let range = rest.firstRange(of: part) {
        rest = rest[range.upperBound...]
      } else {
        return false
      }
    }
    return true
  }
}
