import KubeAPI
import TestKit
import Testing

@testable import Linux
@testable import NodeAgent

/// A node of which every resource has a capacity of 100Gi.
///
/// | command | effect |
/// |---|---|
/// | `policy hard=… soft=… grace=… reclaim=… transition=S pod-grace=S` | a new node with these flags |
/// | `look at=S nodefs.available=4Gi …` | a decision after S seconds; what isn't named is all free |
/// | `pod NAME uses=1Gi [requests=2Gi [pod-level]] [priority=N] [tolerates] [static]` | a pod that runs, and asks for 30 s |
/// | `rank SIGNAL` | the order in which they would go |
/// | `admit` | whether the node would take them now |
private struct EvictionWorld {
  private var tracker = PressureTracker(EvictionPolicy())
  private var conditions: Set<Pressure> = []
  private var pods: [EvictionRanking.Candidate] = []

  mutating func perform(_ command: GoldenCommand) throws -> String {
    switch command.name {
    case "policy": return setPolicy(command)
    case "look": return try look(command)
    case "pod": try addPod(command)
    case "rank":
      let signal = try #require(EvictionSignal(rawValue: command.arguments[0]))
      return EvictionRanking.rank(pods, for: signal).map(\.pod.name).joined(separator: " ")
    case "admit":
      return pods.map {
        "\($0.pod.name): \(EvictionRanking.rejection(of: $0.pod, under: conditions)?.message ?? "taken")"
      }
      .map(\.trimmingSpace).joined(separator: "\n")
    default: throw GoldenError(message: "unknown command \(command.name)")
    }
    return ""
  }

  private mutating func setPolicy(_ command: GoldenCommand) -> String {
    do {
      var policy = try EvictionPolicy(
        hard: command.value("hard") ?? EvictionPolicy.defaultHard, soft: command.value("soft") ?? "",
        gracePeriods: command.value("grace") ?? "", minimumReclaim: command.value("reclaim") ?? "")
      policy.transitionPeriod = .seconds(command.integer("transition") ?? 300)
      policy.maxPodGraceSeconds = Int64(command.integer("pod-grace") ?? 0)
      self = EvictionWorld()
      tracker = PressureTracker(policy)
      return ""
    } catch {
      return "\(error)"
    }
  }

  private mutating func look(_ command: GoldenCommand) throws -> String {
    var measurements: [EvictionSignal: PressureTracker.Measurement] = [:]
    for signal in EvictionSignal.allCases {
      measurements[signal] = .init(
        available: try Quantity(command.value(signal.rawValue) ?? "100Gi").value, capacity: 100 << 30)
    }
    let decision = tracker.decide(measurements, now: .seconds(command.integer("at") ?? 0))
    conditions = decision.conditions
    var lines = [conditions.isEmpty ? "no pressure" : conditions.map(\.rawValue).sorted().joined(separator: " ")]
    if let shortage = decision.eviction {
      let grace = tracker.graceSeconds(for: shortage, asked: 30)
      lines.append("> evict for \(shortage.signal.rawValue), within \(grace) s")
      if let first = EvictionRanking.rank(pods, for: shortage.signal).first {
        lines.append("\(first.pod.name): \(EvictionRanking.message(for: first, shortage))".trimmingSpace)
        lines += EvictionRanking.annotations(for: first, shortage.signal).map { "  \($0)=\($1)" }.sorted()
      }
    }
    return lines.joined(separator: "\n")
  }

  private mutating func addPod(_ command: GoldenCommand) throws {
    let name = Value(command.arguments[0])
    var container: Value = ["name": "main"]
    if let amount = command.value("requests") {
      container["resources"]["requests"] = ["memory": Value(amount), "ephemeral-storage": Value(amount)]
    }
    var pod: Value = ["metadata": ["name": name, "uid": name], "spec": ["containers": [container]]]
    pod["spec"]["priority"] = Value(command.integer("priority") ?? 0)
    if command.has("pod-level") { pod["spec"]["resources"] = container["resources"] }
    if command.has("tolerates") { pod["spec"]["tolerations"] = [["operator": "Exists"]] }
    if command.has("static") { pod["metadata"]["annotations"][StaticManifest.mirrorAnnotation] = "1" }
    let usage = try Quantity(command.value("uses") ?? "0").value
    pods.append(.init(pod: PodView(pod), usage: usage, containers: ["main": usage]))
  }
}

@Suite("A node under pressure") struct EvictionTests {
  @Test(arguments: GoldenRunner().files.filter { $0.hasPrefix("eviction") })
  func transcript(file: String) throws {
    var world = EvictionWorld()
    try GoldenRunner().run(file) { try world.perform($0) }
  }

  @Test func `a file system without inodes is never short of them`() throws {
    let tracker = PressureTracker(try EvictionPolicy(hard: "nodefs.inodesFree<1000"))
    #expect(tracker.shortages([.nodeInodes: .init(available: 0, capacity: 0)]).isEmpty)
    #expect(tracker.shortages([.nodeInodes: .init(available: 999, capacity: 5_000)]).map(\.missing) == [1])
  }
}
