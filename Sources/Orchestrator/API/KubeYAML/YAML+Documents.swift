import KubeAPI
import TextFiles
import YAMLReader

/// Files as people save them: in any encoding of `TextFile`, with comments and several documents, or as JSON.
extension YAML {
  /// One document of a file.
  public struct Document: Sendable, Equatable {
    /// Its first line that is neither empty nor a comment, counted from 1.
    public var line: Int
    public var value: Value
  }

  /// What scalars without quotes stand for.
  public enum Scalars: Sendable {
    /// Numbers, booleans and texts, as in Kubernetes' objects.
    case typed
    /// Every scalar except null is a string, exactly as written: the password `007` is not a number.
    case text
  }

  /// Where a file is wrong. It quotes no value, as the file may hold keys and passwords.
  public struct FileFailure: Error, Equatable, CustomStringConvertible {
    public var line: Int
    public var problem: String

    public init(line: Int, problem: String) {
      self.line = line
      self.problem = problem
    }

    public var description: String { "line \(line): \(problem)" }
  }

  private static let lineFeed = UInt8(ascii: "\n")
  private static let blanks = Array(" \t".utf8)

  /// Reads a file's documents, without the empty ones. JSON objects in a row are documents, too.
  ///
  /// - Parameter maximumBytes: of all documents as JSON. Aliases are bounded only within each document.
  /// - Throws: unless the file was understood to its last byte.
  public static func documents(
    in file: [UInt8], scalars: Scalars = .typed, allowsRepeatedKeys: Bool = false, maximumBytes: Int? = nil
  ) throws(FileFailure) -> [Document] {
    var bytes: [UInt8]
    do throws(TextFile.EncodingFailure) { bytes = Array(try TextFile.decode(file).utf8) } catch {
      throw FileFailure(line: error.line, problem: error.problem)
    }
    if bytes.last == lineFeed { bytes.removeLast() }
    var parts: [(first: Int, lines: [ArraySlice<UInt8>])] = [(1, [])]
    // As in kubectl, `---` at the start of a line separates documents, whatever the context.
    for (index, line) in bytes.split(separator: lineFeed, omittingEmptySubsequences: false).enumerated() {
      if line.starts(with: "---".utf8), line.dropFirst(3).first.map({ " \t#".utf8.contains($0) }) ?? true {
        blankDirectives(endOf: &parts[parts.count - 1].lines)
        parts.append((index + 1, [line.dropFirst(3).drop { blanks.contains($0) }]))
      } else {
        parts[parts.count - 1].lines.append(line)
      }
    }
    var found: [Document] = []
    var size = 0
    for (first, lines) in parts {
      let next = try documents(of: lines, from: first, scalars, allowsRepeatedKeys)
      found += next
      guard let maximumBytes else { continue }
      size += next.reduce(0) { $0 + $1.value.json.count }
      if size > maximumBytes { throw FileFailure(line: first, problem: "the documents exceed \(maximumBytes) bytes") }
    }
    return found
  }

  /// Directives such as `%YAML 1.1` belong to the dashes below them. Further up, such a line may be part of a string.
  private static func blankDirectives(endOf lines: inout [ArraySlice<UInt8>]) {
    for index in lines.indices.reversed() {
      if lines[index].starts(with: "%YAML ".utf8) || lines[index].starts(with: "%TAG ".utf8) {
        lines[index] = []
      } else if let start = lines[index].first(where: { !blanks.contains($0) }), start != UInt8(ascii: "#") {
        return
      }
    }
  }

  /// The one document of a file of settings; null where it has none.
  public static func document(in file: [UInt8], scalars: Scalars = .typed) throws(FileFailure) -> Value {
    let all = try documents(in: file, scalars: scalars)
    guard all.count <= 1 else { throw FileFailure(line: all[1].line, problem: "a second document is not allowed") }
    return all.first?.value ?? .null
  }

  /// Parses the lines between two `---` separators.
  private static func documents(
    of lines: [ArraySlice<UInt8>], from first: Int, _ scalars: Scalars, _ allowsRepeatedKeys: Bool
  ) throws(FileFailure) -> [Document] {
    let starts: [UInt8?] = lines.map { line in line.first { !blanks.contains($0) } }
    guard let offset = starts.firstIndex(where: { $0 != nil && $0 != UInt8(ascii: "#") }) else { return [] }
    let bytes: [UInt8] = Array(lines.joined(separator: [lineFeed])) + [lineFeed]
    if scalars == .typed, let objects = jsonObjects(in: bytes, from: first) { return objects }
    var composer = scalars.composer(of: bytes)
    let value: Value
    do throws(Failure) {
      value = try scalars.value(of: try composer.nextDocument())
      try composer.expectEnd()
    } catch {
      // The parser reports an unclosed construct only after the last line.
      let last = starts.lastIndex { $0 != nil } ?? offset
      let index = min(error.line - 1, last)
      var problem = error.problem
      if problem.contains("<document start>") { problem = "text follows the end of a document" }
      // Tabs and no-break spaces are invisible in an editor, and libyaml's errors don't mention them.
      if lines[index].prefix(while: blanks.contains).contains(UInt8(ascii: "\t")) {
        problem += " (the line is indented with a tab)"
      } else if let odd = (max(index - 1, 0)...index).last(where: { lines[$0].contains("\u{A0}".utf8) }) {
        problem += " (line \(first + odd) has a no-break space)"
      }
      throw FileFailure(line: first + index, problem: problem)
    }
    if !allowsRepeatedKeys, let again = composer.repeatedKeys.first(where: { !$0.isMerged }) {
      throw FileFailure(line: first + again.line - 1, problem: "the key \(TextFile.quotedKey(again.key)) appears twice")
    }
    return value.isNull ? [] : [Document(line: first + offset, value: value)]
  }

  /// JSON objects one after the other, as `jq` writes them; nil where there is anything else but comments between them.
  private static func jsonObjects(in bytes: [UInt8], from first: Int) -> [Document]? {
    var documents: [Document] = []
    var (index, line) = (0, first)
    while index < bytes.count {
      var end = index + 1
      if bytes[index] == UInt8(ascii: "#") {
        end = bytes[index...].firstIndex(of: lineFeed) ?? bytes.count
      } else if bytes[index] == UInt8(ascii: "{") {
        end = endOfObject(in: bytes, at: index)
        guard let value = try? Value(json: Array(bytes[index..<end])) else { return nil }
        documents.append(Document(line: line, value: value))
      } else if bytes[index] != lineFeed, !blanks.contains(bytes[index]) {
        return nil
      }
      line += bytes[index..<end].count { $0 == lineFeed }
      index = end
    }
    return documents
  }

  /// The index after the brace that closes the one at `start`, or the end of the bytes.
  private static func endOfObject(in bytes: [UInt8], at start: Int) -> Int {
    var (index, depth, isQuoted) = (start, 0, false)
    while index < bytes.count {
      switch bytes[index] {
      case UInt8(ascii: "\\"): index += 1
      case UInt8(ascii: "\""): isQuoted.toggle()
      case UInt8(ascii: "{") where !isQuoted: depth += 1
      case UInt8(ascii: "}") where !isQuoted: depth -= 1
      default: break
      }
      index += 1
      if depth == 0 { return index }
    }
    return bytes.count
  }
}
