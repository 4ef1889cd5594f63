import KubeAPI
import KubeClient
import Synchronization
import TestKit
import Testing

@testable import NodeAgent

/// The pods of a node with 2 CPUs, 2000 bytes of memory and of disk, one dongle, and room for five pods.
///
/// Each line of a `node` command's input is a step, and each `node` starts afresh.
///
/// | step | effect |
/// |---|---|
/// | `run NAME cpu=1 … [priority=N] [port=N] [guaranteed] [mirror] [deleted]` | a pod that has begun |
/// | `bind NAME … [os=X] [selects=X]` | a pod whose worker has not asked yet; later ones are younger |
/// | `ask NAME …` | the pod's worker asks, after a `bind` if the pod is new |
/// | `static NAME …` | a static pod starts |
/// | `end NAME` | the pod has failed |
private final class AdmissionWorld: Sendable {
  private let pods: Mutex<[Value]> = Mutex([])
  private let lines: Mutex<[String]> = Mutex([])

  func run(_ steps: String) throws -> String {
    let room: String = #"{"cpu":"2","memory":"2000","ephemeral-storage":"2000","a.io/dongle":"1","pods":"5"}"#
    let node: NodeView = NodeView(["status": ["allocatable": try Value(json: Array(room.utf8))]])
    let admission: PodAdmission = PodAdmission(
      sysctls: SysctlAllowlist(), node: { _ in node.object }, pods: { self.pods.withLock { $0 } },
      preempt: { self.print("preempt \($0.name)") })
    for step in steps.split(separator: "\n").map({ GoldenCommand(text: String($0)) }) {
      let known: Value? = pods.withLock { $0.first { PodView($0).name == step.arguments[0] } }
      let pod: PodView = PodView(step.name == "static" ? self.pod(step) : known ?? self.pod(step))
      if known == nil, step.name != "static" { pods.withLock { $0.append(pod.object) } }
      switch step.name {
      case "static": admission.makeRoom(forStatic: pod, on: node)
      case "end": pods.withLock { $0.removeAll { $0 == known } }
      case "ask":
        do {
          let rejection: PodAdmission.Rejection? = try admission.judge(pod, on: node)
          print("\(pod.name): \(rejection?.reason ?? "admitted")")
          if step.has("why"), let rejection { print(rejection.message) }
        } catch {
          print("\(pod.name): waits")
        }
      default: break
      }
    }
    return lines.withLock { $0.joined(separator: "\n") }
  }

  private func print(_ line: String) { lines.withLock { $0.append(line) } }

  private func pod(_ step: GoldenCommand) -> Value {
    var (pod, container): (Value, Value) = ([:], ["name": "main"])
    pod["metadata"]["name"] = Value(step.arguments[0])
    pod["metadata"]["uid"] = Value(step.name + step.arguments[0])
    pod["metadata"]["creationTimestamp"] = Value("2026-11-23T12:00:\(10 + pods.withLock { $0.count })Z")
    for name in ["a.io/dongle", "a.io/other", "cpu", "ephemeral-storage", "hugepages-2Mi", "memory"] {
      if let amount = step.value(name) { container["resources"]["requests"][name] = Value(amount) }
    }
    if step.has("guaranteed") { container["resources"]["limits"] = container["resources"]["requests"] }
    if let port = step.integer("port") { container["ports"] = [["hostPort": Value(port)]] }
    pod["spec"]["containers"] = [container]
    pod["spec"]["priority"] = Value(step.integer("priority") ?? 0)
    if let system = step.value("os") { pod["metadata"]["labels"]["kubernetes.io/os"] = Value(system) }
    if let system = step.value("selects") { pod["spec"]["nodeSelector"]["kubernetes.io/os"] = Value(system) }
    if step.has("mirror") { pod["metadata"]["annotations"][StaticManifest.mirrorAnnotation] = "1" }
    if step.has("deleted") { pod["metadata"]["deletionTimestamp"] = "2026-11-23T12:01:00Z" }
    if step.name == "run" { pod["status"]["startTime"] = "2026-11-23T12:01:00Z" }
    return pod
  }
}

extension AdmissionTests {
  @Test func `order and preemption`() throws {
    try GoldenRunner().run("admission.txt") { try AdmissionWorld().run($0.input) }
  }

  @Test func `preemptions and rejections are counted`() async throws {
    _ = try AdmissionWorld().run("run a a.io/dongle=1\nask b a.io/dongle=1 priority=2000000000")
    let pod = json("{'spec':{'securityContext':{'sysctls':[{'name':'kernel.msgmax'}]}}}")
    _ = try await PodAdmission(sysctls: SysctlAllowlist()).rejection(of: PodManifest(pod))
    let page: String = ComponentMetrics.shared.page.text
    #expect(page.contains(#"kubelet_preemptions{preemption_signal="a.io/dongle"}"#))
    #expect(page.contains(#"kubelet_admission_rejections_total{reason="SysctlForbidden"}"#))
  }
}
