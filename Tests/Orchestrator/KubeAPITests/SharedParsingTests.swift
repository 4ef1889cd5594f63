import KubeAPI
import Primitives
import Testing

/// `SubtreeCache` and `ListReader` are shortcuts. They must give what the plain parser gives.
@Suite("Parsing many objects")
struct SharedParsingTests {
  /// Few choices, so that texts repeat at the same paths and begin like each other.
  private func value(_ random: inout RandomSource, depth: Int) -> Value {
    let texts = ["a", "a\"]}", "a\\", "é{[", "a string of more than fifteen", "a string of less than fifteen"]
    switch random.below(depth == 0 ? 2 : 5) {
    case 0: return Value(texts[Int(random.below(6))])
    case 1: return Value([1, 10, 100][Int(random.below(3))])
    case 2: return .array((0..<random.below(3)).map { _ in value(&random, depth: depth - 1) })
    default:
      return .object(
        Value.Object((0..<random.below(3)).map { _ in (texts[Int(random.below(6))], value(&random, depth: depth - 1)) })
      )
    }
  }

  private func object(_ random: inout RandomSource) -> Value {
    [
      "metadata": ["generateName": Value("web-\(random.below(2))"), "managedFields": [value(&random, depth: 2)]],
      "spec": value(&random, depth: 3), "status": value(&random, depth: 2),
    ]
  }

  private func withoutManagers(_ object: Value) -> Value {
    var object = object
    object["metadata"].remove("managedFields")
    return object
  }

  @Test("through a cache gives each object as it was written", arguments: [true, false])
  func cached(keepsManagers: Bool) throws {
    var random = RandomSource(seed: 1)
    let cache = SubtreeCache()
    for _ in 0..<3_000 {
      let object = object(&random)
      let parsed = try object.json.withUnsafeBytes {
        try cache.parse($0, withoutManagers: keepsManagers ? nil : .whole)
      }
      try #require(parsed.jsonString == (keepsManagers ? object : withoutManagers(object)).jsonString)
    }
  }

  @Test("through a cache shares what they have in common")
  func sharing() throws {
    let cache = SubtreeCache()
    let containers = try ["a", "b"].map { node in
      let pod: Value = ["spec": ["nodeName": Value(node), "containers": [["name": "web"]]]]
      return try pod.json.withUnsafeBytes { try cache.parse($0, withoutManagers: .whole) }["spec"]["containers"]
        .elements
    }
    #expect(
      containers[0].withUnsafeBytes { one in containers[1].withUnsafeBytes { one.baseAddress == $0.baseAddress } })
  }

  @Test("of a list gives the same items wherever the pieces end", arguments: [1, 2, 7, 64, 100_000])
  func pieces(size: Int) throws {
    var random = RandomSource(seed: 2)
    let objects = (0..<40).map { _ in object(&random) }
    let list: Value = [
      "kind": "List", "items": .array(objects), "metadata": ["resourceVersion": "7", "continue": "[{"],
    ]
    let bytes = Array(list.indentedJSON().utf8)
    var reader = ListReader(cache: SubtreeCache())
    var items: [Value] = []
    for start in stride(from: 0, to: bytes.count, by: size) {
      try reader.read(Array(bytes[start...].prefix(size))) { items.append($0) }
    }
    #expect(items == objects.map(withoutManagers))
    #expect(try reader.finish() == ["kind": "List", "items": [], "metadata": list["metadata"]])
  }

  @Test("of a list that is cut off fails")
  func truncated() throws {
    let bytes = Array(#"{"metadata":{},"items":[{"a":"b"},{"a":[1]}]}"#.utf8)
    for length in 0..<bytes.count {
      var reader = ListReader()
      try reader.read(Array(bytes[..<length])) { _ in }
      #expect(throws: JSONError.self) { try reader.finish() }
    }
  }
}
