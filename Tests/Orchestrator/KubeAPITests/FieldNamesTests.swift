import Testing

@testable import KubeSchema

@Suite("A type's fields")
struct FieldNamesTests {
  @Test("are found by their names, few or many", arguments: [0, 1, 2, 3, 40, 63, 64, 300])
  func places(_ count: Int) {
    // Most of them differ in the middle alone.
    let names = (0..<count).map { "f\($0 + 100)d" }
    let found = FieldNames(names + names.prefix(1))
    #expect(names.compactMap { found.place(of: $0) } == Array(0..<count))
    for name in ["", "f", "f99d", "f1000d", "é"] { #expect(found.place(of: name) == nil) }
  }
}
