import KubeAPI
import Primitives

/// Edits one node of a JSON document. Edits of bytes or tokens seldom change a value's type or move a subtree.
enum JSONMutator {
  private static let extremes: [Value] = [
    nil, true, false, 0, 1, -1, 2_147_483_647, -2_147_483_648, .integer(.max), .integer(.min), .double(0.5),
    .double(1e308), "", "0", "-1", "100%", "2147483647%", "9223372036854775807", "8Ei", "-8Ei", "1e999", "1n",
    "0000-01-01T00:00:00Z", "9999-12-31T23:59:59Z", "2562047h", "::/0", "\u{301}", [], [nil], [:], [[:]], ["": nil],
  ]

  /// - Returns: nil for an input that isn't JSON.
  static func mutated(_ bytes: [UInt8], _ random: inout RandomSource) -> [UInt8]? {
    guard let document = try? Value(json: bytes) else { return nil }
    let nodes: [Value] = nodes(of: document)
    var skipped: Int = .random(in: nodes.indices, using: &random)
    return edited(document, skipping: &skipped) { node in
      let donor: Value = (random.oneIn(2) ? extremes : nodes).randomElement(using: &random) ?? nil
      guard !random.oneIn(4) else { return donor }
      switch node {
      case .array(var items) where !items.isEmpty:
        let place: Int = .random(in: items.indices, using: &random)
        if random.oneIn(3) { items.remove(at: place) } else { items.append(random.oneIn(2) ? items[place] : donor) }
        return .array(items)
      case .object(var object):
        if let member = donor.members.randomElement(using: &random) {
          object.set(member.key, to: member.value)
          return .object(object)
        }
        var smaller: Value = node
        if let member = object.members.randomElement(using: &random) { smaller.remove(member.key) }
        return smaller
      default: return donor
      }
    }.json
  }

  private static func nodes(of value: Value) -> [Value] {
    [value] + (value.elements + value.members.map(\.value)).flatMap(nodes)
  }

  /// Replaces the node that follows `skipped` others, in the order of `nodes(of:)`.
  private static func edited(_ value: Value, skipping skipped: inout Int, by edit: (Value) -> Value) -> Value {
    skipped -= 1
    if skipped < 0 { return skipped == -1 ? edit(value) : value }
    switch value {
    case .array(let items): return .array(items.map { edited($0, skipping: &skipped, by: edit) })
    case .object(var object):
      for member in object.members { object.set(member.key, to: edited(member.value, skipping: &skipped, by: edit)) }
      return .object(object)
    default: return value
    }
  }
}
