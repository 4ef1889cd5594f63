import Foundation
import Testing

extension Trait where Self == ConditionTrait {
  /// Declares the tools of an integration test, by their names in `Tests/tools.json`.
  ///
  /// `Scripts/test` reads the names from the source before it builds, so they must be literals.
  /// `swift test` runs such a test only if `--filter` selects it.
  public static func needs(_ tools: String..., sourceLocation: SourceLocation = #_sourceLocation) -> Self {
    guard CommandLine.arguments.contains(where: { $0.hasPrefix("--filter") }) else {
      return .disabled("an integration test, which Scripts/test runs", sourceLocation: sourceLocation)
    }
    let missing: [String] = Set(tools.flatMap(TestTool.missing)).sorted()
    return .enabled(if: missing.isEmpty, "needs \(missing.joined(separator: ", "))", sourceLocation: sourceLocation)
  }
}

/// Reports that a part of a test doesn't run here, in the form in which Swift Testing reports a skipped test.
///
/// `Scripts/test` lists the reason, and CI fails unless `.ci/allowed-skips` has it. A whole test uses `.enabled(if:)`.
public func reportSkip(of part: String, because reason: String) { writeSkip("➜ \(part) skipped: \(reason)") }

/// Passes on the skips that a script reported, because tests show a program's output only after a failure.
func forwardSkips(in output: String) {
  guard output.withCString({ strstr($0, "➜ ") != nil }) else { return }
  for line in output.split(separator: "\n") where line.hasPrefix("➜ ") { writeSkip(String(line)) }
}

/// The line is unbuffered and starts with a line break, so that other output can't split it or precede its arrow.
private func writeSkip(_ line: String) { FileHandle.standardError.write(Data("\n\(line)\n".utf8)) }

/// An entry of `Tests/tools.json`. `Scripts/testing/tools.py` explains the fields.
private struct TestTool: Decodable {
  var includes: [String]?
  var files: [String]?
  var variable: String?

  private static let all: [String: TestTool] = {
    do {
      let text: Data = try Data(contentsOf: URL(filePath: Peers.repository + "/Tests/tools.json"))
      return try JSONDecoder().decode([String: TestTool].self, from: text)
    } catch { fatalError("cannot read Tests/tools.json: \(error)") }
  }()

  /// The names of the tools that this machine lacks, among the tool `name` and the tools that it includes.
  static func missing(_ name: String) -> [String] {
    guard let tool = all[name] else { fatalError("Tests/tools.json has no tool '\(name)'") }
    let isPresent: Bool = tool.isPresent && (name != "root" || geteuid() == 0)
    return (isPresent ? [] : [name]) + (tool.includes ?? []).flatMap(missing)
  }

  private var isPresent: Bool {
    if let variable { return getenv(variable) != nil }
    return (files ?? []).allSatisfy { places in
      places.split(separator: "|").contains { path in
        FileManager.default.fileExists(atPath: path.hasPrefix("/") ? String(path) : "\(Peers.repository)/\(path)")
      }
    }
  }
}
