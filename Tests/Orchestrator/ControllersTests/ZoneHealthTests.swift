import HostEnvironment
import KubeAPI
import Testing

@testable import Controllers

@Suite struct ZoneHealthTests {
  /// Each word is a node, named by its position. Its letter is the zone, in lower case for a silent node. `!` excludes it
  /// from the zone's health, and `'` puts it into another region.
  private func health(_ nodes: String) -> ZoneHealth {
    var health = ZoneHealth(NodeMonitoring())
    for (number, word) in nodes.split(separator: " ").enumerated() {
      var labels: Value = ["topology.kubernetes.io/zone": Value(word.prefix(1).lowercased())]
      if word.contains("!") { labels["node.kubernetes.io/exclude-disruption"] = "" }
      if word.contains("'") { labels["failure-domain.beta.kubernetes.io/region"] = "far" }
      var node: Value = ["metadata": ["name": Value("\(number)"), "labels": labels]]
      node["status"]["conditions"] = [["type": "Ready", "status": "True"]]
      for isSilent in [false, word.lowercased() == word] { health.note(NodeView(node), isSilent: isSilent) }
    }
    return health
  }

  @Test(arguments: [
    ("a a a B B", true), ("a a a A A", false), ("a a a A B B B B", false), ("a a A", true), ("a b", false),
    ("a A!", false), ("a a a! A", true), ("a! A!", true), ("a a a A' A'", true), ("b a a a A", true),
  ])
  func `a node is evacuated by the state of its zone`(nodes: String, isEvacuated: Bool) {
    var health = health(nodes)
    let delay = health.takeTurn("0", now: .now)
    #expect((delay == nil) == isEvacuated)
  }

  @Test func `each zone has its own turns`() {
    var health = health("a a b C")
    let start = MonotonicTime.now
    let waits = [("0", 0), ("0", 0), ("2", 0), ("1", 8), ("1", 10)].map { node, second in
      health.takeTurn(node, now: start + .seconds(second))?.components.seconds
    }
    #expect(waits == [nil, nil, nil, 2, nil])
    health.forget("3")
    #expect(health.areAllLost)
  }
}
