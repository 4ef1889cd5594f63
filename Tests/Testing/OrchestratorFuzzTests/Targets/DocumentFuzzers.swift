import KubeAPI
import KubeYAML
import Primitives

/// A JSON value reads the same when written again, and every way to parse it agrees: through the cache, without managed
/// fields, and as an item of a list that arrives in pieces.
enum JSONFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    // These two parsers skip some text without validating it.
    _ = items(of: bytes, cut: bytes.pieceSize)
    let unmanaged = bytes.withUnsafeBytes { try? Value(json: $0, withoutManagers: .whole) }
    guard let value = try? Value(json: bytes) else { return false }
    invariant(value.nestingDepth <= Value.Limits.nestingDepth, "a value is nested too deeply")
    let json = value.json
    let again = try? Value.parse(json)
    invariant(again?.value == value && again?.value.json == json, "a value changes when written again")
    invariant(again?.duplicates == [], "a key is written twice")
    invariant((try? Value(json: value.indentedJSON())) == value, "a value changes when indented")

    var expected = value
    if value["metadata"].has("managedFields") { expected["metadata"].remove("managedFields") }
    invariant(unmanaged == expected, "more or less than the managed fields is left out")
    let cache = SubtreeCache()
    for _ in 0..<2 {
      let cached = bytes.withUnsafeBytes { try? cache.parse($0, withoutManagers: nil) }
      invariant(cached == value, "the cache changes a value")
    }

    guard value.nestingDepth < Value.Limits.objectDepth else { return true }
    let item = Array(#"{"spec":"#.utf8) + bytes + Array("}".utf8)
    let list: [[UInt8]] = [Array(#"{"kind":"List","items":["#.utf8), item, Array(",".utf8), item, Array("]}".utf8)]
    let read = items(of: Array(list.joined()), cut: bytes.pieceSize + bytes.count / 64)
    invariant(read == [["spec": value], ["spec": value], ["kind": "List", "items": []]], "a list in pieces changes")
    return true
  }

  /// The items, and then the list without them.
  private static func items(of bytes: [UInt8], cut: Int) -> [Value]? {
    var reader = ListReader()
    var items: [Value] = []
    do {
      for piece in bytes.pieces(of: cut) { try reader.read(piece) { items.append($0) } }
      return items + [try reader.finish()]
    } catch {
      return nil
    }
  }

  static let seeds: [[UInt8]] = [
    #"{"metadata":{"generateName":"web-","managedFields":[{"f:a":{"]":["\""]}}],"name":"a name of some length"},"a":1}"#,
    #"[0, -1, 1.5e-7, 9223372036854775807, 1E+30, true, false, null, [], {}, [[{"a": 1, "a": 2}]]]"#,
    #"{"items":[{"a":"\u00e9\ud83d\ude00\ud800\n\\\/"},{"b":"é<\u2028"}],"metadata":{"continue":""}}"#,
    "{\((0..<40).map { "\"k\($0)\":\($0)" }.joined(separator: ","))}",
  ].bytes
}

/// A file's documents are the same when it is appended to itself or saved with CRLF, and each reads the same when written
/// again. An error names a line of the file.
enum YAMLFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    // A request's body is read whole.
    if let value = try? YAML.parse(bytes) {
      invariant(value.nestingDepth <= Value.Limits.nestingDepth, "a value is nested too deeply")
      invariant((try? YAML.parse(Array(YAML.text(of: value).utf8))) == value, "a value changes when written again")
    }
    let file = bytes.last == 0x0A ? bytes : bytes + [0x0A]
    let values: [Value]
    do throws(YAML.FileFailure) { values = try YAML.documents(in: file).map(\.value) } catch {
      invariant((1...file.count).contains(error.line), "an error outside of the file")
      return false
    }
    // A byte order mark or UTF-16 belongs at a file's start only.
    guard file.allSatisfy({ $0 != 0 && $0 != 0xEF && $0 < 0xFE }) else { return true }
    // Dashes turn a last line with a percent sign into their directive.
    let lines: [ArraySlice<UInt8>] = file.split { $0 == 0x0A || $0 == 0x0D }
    let last: ArraySlice<UInt8>? = lines.last { $0.first { $0 != 0x20 && $0 != 0x09 } ?? 0x23 != 0x23 }
    guard last?.first != UInt8(ascii: "%") else { return true }
    invariant(documents(in: file + "---\n".utf8 + file) == values + values, "documents aren't split at the dashes")
    guard !file.contains(0x0D) else { return true }
    invariant(documents(in: file.flatMap { $0 == 0x0A ? [0x0D, 0x0A] : [$0] }) == values, "CRLF changes a document")
    return true
  }

  private static func documents(in file: [UInt8]) -> [Value]? { try? YAML.documents(in: file).map(\.value) }

  static let seeds: [[UInt8]] = [
    "# first\napiVersion: v1\nkind: ConfigMap\ndata:\n  a: |\n    one\n     --- two\n  b: >-\n    x\n    y\n--- # second\nc: 1\n",
    "base: &b {x: 1, y: [yes, ~, 0x1f, 017, 1_000, 2.5e3, '12:30', 2001-01-01]}\nnext:\n  <<: *b\n  x: !!str 2\n",
    "%YAML 1.1\n---\n- \"a\\u00e9\\t\\n\"\n- 'it''s'\n- ? k\n  : !!binary YQ==\n- - 1\n  - {}\n...\n",
    "{\"kind\": \"Pod\", \"a\": [1.5, null]}\n---\n---\nb: \"\"\n",
  ].bytes
}
