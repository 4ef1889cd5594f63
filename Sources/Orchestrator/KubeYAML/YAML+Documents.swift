import KubeAPI

/// Files as people save them: with a byte order mark, CRLF, comments and several documents, or as JSON.
extension YAML {
  /// One document of a file.
  public struct Document: Sendable, Equatable {
    /// Its first line that is neither empty nor a comment, counted from 1.
    public var line: Int
    public var value: Value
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
  private static let blanks = Array(" \t\r".utf8)

  /// Reads a file's documents, without the empty ones.
  public static func documents(in file: [UInt8]) throws(FileFailure) -> [Document] {
    var bytes: ArraySlice<UInt8> = file.starts(with: [0xEF, 0xBB, 0xBF]) ? file.dropFirst(3) : file[...]
    if bytes.last == lineFeed { bytes.removeLast() }
    var documents: [Document] = []
    var lines: [ArraySlice<UInt8>] = []
    var first = 1
    // As for kubectl, three dashes at the start of a line part documents wherever they stand.
    for (index, line) in bytes.split(separator: lineFeed, omittingEmptySubsequences: false).enumerated() {
      guard line.starts(with: "---".utf8), line.dropFirst(3).first.map({ blanks.contains($0) }) ?? true else {
        lines.append(line)
        continue
      }
      if let document = try document(of: lines, from: first) { documents.append(document) }
      (lines, first) = ([line.dropFirst(4)], index + 1)
    }
    if let document = try document(of: lines, from: first) { documents.append(document) }
    return documents
  }

  private static func document(of lines: [ArraySlice<UInt8>], from first: Int) throws(FileFailure) -> Document? {
    let starts: [UInt8?] = lines.map { line in line.first { !blanks.contains($0) } }
    // Directives such as `%YAML 1.1` stand before the first dashes.
    guard let offset = starts.firstIndex(where: { start in start.map { !"#%".utf8.contains($0) } ?? false }) else {
      return nil
    }
    let bytes: [UInt8] = Array(lines.joined(separator: [lineFeed])) + [lineFeed]
    if starts[offset] == UInt8(ascii: "{"), let value = try? Value(json: bytes) {
      return Document(line: first + offset, value: value)
    }
    let (value, repeatedKeys): (Value, [RepeatedKey])
    do throws(Failure) { (value, repeatedKeys) = try read(bytes) } catch {
      // What is left open is noticed only behind the last line.
      let last = starts.lastIndex { $0 != nil } ?? offset
      throw FileFailure(line: first + min(error.line - 1, last), problem: error.problem)
    }
    if let again = repeatedKeys.first(where: { !$0.isMerged }) {
      throw FileFailure(line: first + again.line - 1, problem: "the key \(quoted(again.key)) comes twice")
    }
    return value.isNull ? nil : Document(line: first + offset, value: value)
  }
}
