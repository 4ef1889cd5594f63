import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import Testing

/// Makes variants of a manifest, each with an odd name or a boundary number in one field.
struct OddValues {
  var random: RandomSource

  /// U+0301 forms one `Character` with the separator before it, and U+0600 with the one after it.
  private static let names: [String] = [
    "", ".", "..", "/", "a b", "?watch=true", "a#b", "%2e%2e", "a,b=c", "\\", "\u{301}", ",\u{301}", "-\u{301}o",
    "../\u{301}x", "x\u{600}/../../\u{301}x", "out/\u{301}x", "..\0x", "\nflush ruleset", "\"; flush ruleset #",
    "a.new", "010.0.0.1", "0.0.0.0/0", "::ffff:1.2.3.4", "9223372036854775807", String(repeating: "a", count: 253),
  ]
  private static let numbers: [Int64] = [
    .min, -1 << 31, -1, 0, 1, 65_535, 65_536, 1 << 31 - 1, 1 << 31, 1 << 32 - 1, 1 << 32, .max,
  ]

  /// Each odd name, and as many seeded pairs of them as asked for.
  mutating func texts(pairs: Int) -> [String] {
    Self.names + (0..<pairs).map { _ in Self.names.shuffled(using: &random).prefix(2).joined() }
  }

  /// The variants that the API accepts, as it would store them. The first is the manifest itself.
  mutating func accepted(_ json: String) throws -> [Value] {
    let manifest = try Value(json: json)
    let resource = try #require(GroupVersionKind(of: manifest).flatMap { Scheme.builtIn.resource(for: $0) })
    func store(_ sent: Value) throws -> Value {
      var object = try resource.decode(sent).value
      resource.applyDefaults(&object)
      let creation = ResourceDefinition.Creation(
        namespace: resource.isNamespaced ? "shop" : "", uid: "u", now: Timestamp(secondsSinceEpoch: 1),
        random: RandomSource(seed: 1))
      try resource.prepareForCreate(&object, creation)
      try resource.validate(object)
      return object
    }
    let found = try [store(manifest)] + variants(of: manifest).compactMap { try? store($0) }
    #expect(found.count > 10)
    return found
  }

  private mutating func variants(of value: Value) -> [Value] {
    if let text = value.string {
      // The last segment of a path is replaced too, so that a mount stays inside another one.
      let odd = texts(pairs: 4)
      return (odd + (text.parentPath.map { parent in odd.map { "\(parent)/\($0)" } } ?? [])).map { Value($0) }
    }
    if value.integer != nil { return Self.numbers.map { Value($0) } }
    var all: [Value] = []
    for member in value.members {
      for variant in variants(of: member.value) {
        all.append(value)
        all[all.count - 1][member.key] = variant
      }
    }
    for (index, element) in value.elements.enumerated() {
      for variant in variants(of: element) {
        var elements = value.elements
        elements[index] = variant
        all.append(.array(elements))
      }
    }
    return all
  }
}
