import Testing

@testable import NodeNetwork

@Suite("Which node is to blame for a dead path") struct WitnessTests {
  /// The nodes that get NetworkUnavailable when `apart` and the others don't reach each other. Dead nodes write nothing.
  func blamed(of count: Int, apart: Set<String>, areDead: Bool = false) -> [String] {
    var nodes = (0..<count).map { testNode($0) }
    let names = nodes.map(\.name)
    func lost(_ name: String) -> Set<String> { apart.contains(name) ? Set(names).subtracting(apart) : apart }
    let living = names.indices.filter { !areDead || !apart.contains(names[$0]) }
    for index in living {
      nodes[index].unreachable = Witnesses(nodes).watched(by: names[index]).filter(lost(names[index]).contains)
    }
    #expect(nodes.count { !$0.unreachable.isEmpty } <= 5 * apart.count)
    return living.map { names[$0] }.filter { !Witnesses(nodes).against($0, lost: lost($0)).isEmpty }
  }

  @Test("the one that nobody reaches", arguments: [2, 3, 4, 5, 30])
  func isolated(count: Int) { #expect(blamed(of: count, apart: ["n1"]) == ["n1"]) }

  @Test("in a tie, the side without the oldest node")
  func tie() { #expect(blamed(of: 4, apart: ["n0", "n3"]) == ["n1", "n2"]) }

  @Test("never the last survivor")
  func survivor() { #expect(blamed(of: 3, apart: ["n0", "n1"], areDead: true) == []) }

  @Test("not one that has returned before its witnesses noticed")
  func returned() {
    var nodes = [testNode(0), testNode(1)]
    nodes[0].unreachable = ["n1"]
    #expect(Witnesses(nodes).against("n1", lost: []) == [])
  }
}
