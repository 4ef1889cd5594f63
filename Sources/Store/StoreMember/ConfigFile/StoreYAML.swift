import Foundation
import Primitives
import TextFiles
import Yams

/// A configuration file as people save it, read as etcd reads it.
///
/// etcd's parser accepts two things that our YAML library rejects: for a duplicate key the last value wins, and
/// everything after the first document is ignored. Both are reported, since the author probably meant them to count.
struct StoreYAML {
  typealias Entry = (key: String, value: Node)

  /// The keys of the file, from top to bottom.
  private(set) var entries: [Entry] = []
  /// The parts of the file that were ignored, each with the reason.
  private(set) var passedOver: [(what: String, reason: String)] = []

  /// The maximum number of duplicate keys. A file with more is rejected as a mistake.
  private static let mostRepeatedKeys = 100
  /// The prefix given to a key that appears again later in the file. No flag name starts with it.
  private static let repeated = "repeated-"

  /// - Throws: `UsageFailure` if the file is not YAML, or not a mapping.
  init(_ data: Data, path: String) throws {
    var text: String
    do { text = try TextFile.decode(Array(data), invalidBytes: .replace) } catch {
      throw UsageFailure("--config-file \(path) is not YAML", cause: error)
    }
    var root: Node?
    while true {
      do {
        let parser = try Parser(yaml: text)
        root = try parser.nextRoot()
        if Self.hasMore(parser) {
          passedOver.append(("the content after '---'", "only the first document of the file is read"))
        }
        break
      } catch YamlError.duplicatedKeysInMapping(let keys, let context) where passedOver.count < Self.mostRepeatedKeys {
        text = Self.renamingKey(at: context.mark, in: text)
        let key = TextFile.quotedKey(keys.first ?? "")
        passedOver.append((key, "the key is repeated, and the last value is used"))
      } catch {
        throw UsageFailure("--config-file \(path) is not YAML: \(Self.reason(error))").caused(by: error)
      }
    }
    guard let root, !Self.isNull(root) else { return }
    guard let mapping = root.mapping else {
      throw UsageFailure("--config-file \(path) must be a mapping of flags to values")
    }
    entries = Self.entries(of: mapping)
  }

  /// Whether a non-empty document follows. A trailing `---` only starts an empty one.
  private static func hasMore(_ parser: Parser) -> Bool {
    do {
      while let next = try parser.nextRoot() { if !isNull(next) { return true } }
      return false
    } catch {
      return true
    }
  }

  /// Null in every spelling of YAML: nothing at all, `~`, `null`, `Null`, `NULL`. In quotes each is text.
  static func isNull(_ node: Node) -> Bool {
    guard let scalar = node.scalar, scalar.style == .plain || scalar.style == .any else { return false }
    return ["", "~", "null", "Null", "NULL"].contains(scalar.string)
  }

  /// A mapping's entries, including those merged from other mappings (`<<: *name`). Keys are case-insensitive, as in
  /// Go's JSON decoder.
  static func entries(of mapping: Node.Mapping) -> [Entry] {
    let given: [Entry] = mapping.compactMap { key, value in
      key.string.map { ($0.lowercased(), value) }
    }.filter { !$0.key.hasPrefix(repeated) }
    let own = given.filter { $0.key != "<<" }
    let others = given.filter { $0.key == "<<" }
      .flatMap { $0.value.sequence.map(Array.init) ?? [$0.value] }
      .compactMap(\.mapping).flatMap { entries(of: $0) }
    return others.filter { other in !own.contains { $0.key == other.key } } + own
  }

  /// The library's own description quotes the file, which may hold passwords.
  private static func reason(_ error: any Error) -> String {
    switch error as? YamlError {
    case .scanner(_, let problem, let mark, _), .parser(_, let problem, let mark, _),
      .composer(_, let problem, let mark, _):
      "line \(mark.line), column \(mark.column): \(problem)"
    case .reader(let problem, _, _, _): problem
    case .duplicatedKeysInMapping(_, let context): "line \(context.mark.line): too many duplicate keys"
    default: "it can't be parsed"
    }
  }

  private static func renamingKey(at mark: Mark, in text: String) -> String {
    var lines = text.split(separator: "\n", omittingEmptySubsequences: false).map { Array($0.unicodeScalars) }
    var column = mark.column - 1
    guard lines.indices.contains(mark.line - 1), lines[mark.line - 1].indices.contains(column) else { return text }
    if ["\"", "'"].contains(lines[mark.line - 1][column]) { column += 1 }
    // The line and column make each renamed key unique.
    lines[mark.line - 1].insert(contentsOf: "\(repeated)\(mark.line)-\(mark.column)-".unicodeScalars, at: column)
    return lines.map { line in
      var scalars = String.UnicodeScalarView()
      scalars.append(contentsOf: line)
      return String(scalars)
    }.joined(separator: "\n")
  }
}
