import Foundation
import Linux

/// The findings of one run.
public struct Report: Encodable, Sendable {
  /// The maximum number of findings with the same check, status and reason. In a large cluster one cause may affect
  /// thousands of nodes.
  static let maximumAlike: Int = 10

  private(set) var findings: [Finding] = []

  mutating func add(_ found: [Finding], of check: Check) {
    var seen: Set<Finding> = []
    var rest = found.filter { seen.insert($0).inserted }
    while let first = rest.first {
      let isAlike = { (other: Finding) in (other.status, other.reason) == (first.status, first.reason) }
      let alike = rest.filter(isAlike)
      rest.removeAll(where: isAlike)
      for var finding in alike.prefix(Self.maximumAlike) {
        finding.check = check
        findings.append(finding)
      }
      if alike.count > Self.maximumAlike {
        findings[findings.count - 1].cause += " (and \(alike.count - Self.maximumAlike) more like it)"
      }
    }
  }

  public var hasFailed: Bool { findings.contains { $0.status == .failure } }

  public var hasProblems: Bool { findings.contains { [.failure, .warning].contains($0.status) } }

  /// The reasons of the failures.
  public var failureReasons: Set<String> { Set(findings.filter { $0.status == .failure }.compactMap(\.reason)) }

  /// One line.
  public func json() throws -> String {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return String(decoding: try encoder.encode(self), as: UTF8.self)
  }

  public var text: String {
    func line(_ status: String, _ check: String, _ text: String) -> String {
      // Escape control characters: a cause may quote text from other machines, which must not control the terminal.
      status.padding(toLength: 9, withPad: " ", startingAt: 0)
        + check.padding(toLength: 14, withPad: " ", startingAt: 0) + text.escapingControls + "\n"
    }
    let lines = findings.map {
      line($0.status.rawValue, $0.check?.rawValue ?? "", ($0.reason.map { $0 + ": " } ?? "") + $0.cause)
        + ($0.remedy.map { line("", "", "remedy: " + $0) } ?? "")
    }
    func count(_ status: Finding.Status) -> Int { findings.count { $0.status == status } }
    return lines.joined() + "\nfailures: \(count(.failure)), warnings: \(count(.warning)), skipped: \(count(.skipped))"
  }
}
