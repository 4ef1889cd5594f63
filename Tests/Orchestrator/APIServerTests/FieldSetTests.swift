import KubeAPI
import Testing

@testable import RequestHandlers

@Suite("Sets of fields")
struct FieldSetTests {
  @Test(
    "tell whether taking them away changes another set, without reading it",
    arguments: [
      ("{}", "{}", true),
      (#"{"f:a":{}}"#, #"{"f:a":{}}"#, true),
      (#"{"f:a":{}}"#, #"{"f:b":{}}"#, false),
      (#"{"f:a":{}}"#, #"{"f:a":{"f:b":{}}}"#, false),
      (#"{"f:a":{"f:b":{}}}"#, #"{"f:a":{}}"#, false),
      (#"{"f:a":{"f:b":{}}}"#, #"{"f:a":{".":{},"f:c":{}}}"#, false),
      (#"{"f:a":{".":{},"f:b":{}}}"#, #"{"f:a":{".":{},"f:c":{}}}"#, true),
      (#"{"f:a":{".":{},"f:b":{"f:d":{}}}}"#, #"{"f:a":{"f:b":{"f:d":{}},"f:c":{}}}"#, true),
    ])
  func overlaps(_ own: String, _ taken: String, _ expected: Bool) throws {
    let published = try Value(json: own)
    let set = try FieldSet(Value(json: taken))
    #expect(set.overlaps(published) == expected)
    #expect((FieldSet(published).subtracting(set) != FieldSet(published)) == expected)
    #expect(set.isSubset(of: published) == set.subtracting(FieldSet(published)).isEmpty)
  }
}
