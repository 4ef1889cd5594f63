import KubeAPI
import Testing

@testable import KubeSchema

@Suite("Printer columns")
struct JSONPathTests {
  private static let object: Value = [
    "ports": [["name": "a", "size": 1], ["name": "b]", "size": 2, "tls": ["on": true]], ["name": "c", "size": 3]],
    "labels": ["x.y/z": "dotted"],
  ]

  @Test(
    arguments: [
      (".ports[?(@.name=='b]')].size", 2), (#".ports[?(@.name != "a" )].size"#, 2), (".ports[?(@.size>2)].name", "c"),
      (".ports[?(@.size<=1)].name", "a"), (".ports[?(@.tls)].size", 2), (".ports[?(@.tls.on==true)].size", 2),
      (".ports[?(@.tls.on!=true)].size", nil), (".ports[-1:].name", "c"), (".ports[1:2].size", 2),
      (".ports[::2].tls", nil), (".ports[2:1]", nil), (".ports[9,2].name", "c"), (".ports[].name", "a"),
      (".ports.[-3].name", "a"), (".ports[*].tls.on", true), ("..on", true), (#".labels.x\.y/z "#, "dotted"),
      (#".labels['x\.y/z']"#, "dotted"), (".labels.*", "dotted"), (".ports[1::9223372036854775807].size", 2),
    ] as [(String, Value)])
  func `a path leads to its first value`(path: String, expected: Value) throws {
    #expect(try #require(JSONPath(path)).first(in: Self.object) == expected)
  }

  @Test(arguments: [".", "..", ".a[", ".a[::0]", ".a[?(@.b=1)]", ".a[?(b)]", ".a['b]"])
  func `a malformed path is refused`(path: String) { #expect(JSONPath(path) == nil) }

  @Test func `a search that multiplies gives up`() throws {
    let nested: Value = (0..<60).reduce(1) { (inner: Value, _: Int) -> Value in [inner] }
    let path: JSONPath = try #require(JSONPath(String(repeating: "[0,0]", count: 60) + ".absent"))
    #expect(path.first(in: nested).isNull)
  }

  @Test func `a cell has its column's type, or is empty`() {
    func cells(_ value: Value) -> [Value] {
      ["integer", "number", "boolean", "date"].map { CustomResource.cell(value, $0, Timestamp(secondsSinceEpoch: 0)) }
    }
    #expect(cells(.double(1.5)) == [1, .double(1.5), .null, .null])
    #expect(cells("soon") == [.null, .null, .null, "<invalid>"])
    #expect(cells(true) == [.null, .null, true, .null])
  }
}
