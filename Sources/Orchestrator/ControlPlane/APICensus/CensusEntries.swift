import ClusterHealth
import IngressRules
import KubeAPI
import LocalVolumeRules
import NodeNetwork

/// What the census keeps of one object. Pure.
protocol CensusEntry: Sendable {
  init(_ object: Value)
}

/// CPU in millicores, memory in bytes, and a number of pods.
struct Room: Sendable {
  var cpu: Int64 = 0
  var memory: Int64 = 0
  var pods: Int64 = 0

  /// Users choose the numbers, so sums stop at the largest one.
  mutating func add(_ other: Room) {
    func sum(_ a: Int64, _ b: Int64) -> Int64 { a.addingReportingOverflow(b).overflow ? .max : a + b }
    self = Room(cpu: sum(cpu, other.cpu), memory: sum(memory, other.memory), pods: sum(pods, other.pods))
  }

  var value: Value { ["cpu": Value(cpu), "memory": Value(memory), "pods": Value(pods)] }
}

struct PodEntry: CensusEntry {
  let health: PodHealth
  let node: String
  /// Whether its containers have started, and it isn't being deleted.
  let isStarted: Bool
  /// The pod's resource requests; zero if the pod has finished.
  let requests: Room

  init(_ object: Value) {
    let pod = PodView(object)
    (node, isStarted) = (pod.nodeName, pod.phase == .running && !pod.isBeingDeleted)
    let amounts = pod.requests
    requests = pod.isFinished ? Room() : Room(cpu: amounts["cpu"].milliValue, memory: amounts["memory"].value, pods: 1)
    health = PodHealth(pod)
  }
}

extension Workload: CensusEntry {}

struct NodeEntry: CensusEntry {
  /// The status of the condition Ready; empty where the node has none.
  let ready: String
  /// The start of that condition's message, if the status is False.
  let unreadyCause: String?
  let isCordoned: Bool
  /// Such as `MemoryPressure`.
  let pressures: [String]
  /// The nodes whose pods this one can't reach, as far as it watches them.
  let unreachable: [String]
  /// A port that the Ingress wants here, and another program has.
  let takenPort: Int?
  let hasIngress: Bool
  let isControlPlane: Bool
  let keepsExternalPaths: Bool
  /// Why the node's machine can't hold the cluster's virtual IP.
  let virtualIPProblem: String?
  let allocatable: Room
  let trash: (count: Int, bytes: Int64)

  init(_ object: Value) {
    let node = NodeView(object)
    ready = node.condition("Ready")?["status"].string ?? ""
    unreadyCause = ready == "False" ? node.condition("Ready")?["message"].string.map { String($0.prefix(300)) } : nil
    isCordoned = node.isUnschedulable
    pressures = node.conditions.filter { $0["status"] == "True" }.compactMap { $0["type"].string }
      .filter { $0.hasSuffix("Pressure") }
    unreachable = node.unreachableNodes
    let ports: IngressPorts = IngressPorts(node: object)
    takenPort = ports.states.filter { $0.value == .failed }.keys.min()
    hasIngress = ports.http != 0 || ports.https != 0
    isControlPlane = node.isControlPlane
    keepsExternalPaths = PathOptions.keepsExternalPaths(object)
    virtualIPProblem = node.annotations[NodeView.virtualIPProblemKey].string.flatMap { $0.isEmpty ? nil : $0 }
    trash = VolumeInventory(of: node).map { ($0.trashCount, $0.trashBytes) } ?? (0, 0)
    let amounts = node.allocatable
    allocatable = Room(cpu: amounts["cpu"].milliValue, memory: amounts["memory"].value, pods: amounts["pods"].value)
  }

  var hasTrouble: Bool { ready != "True" || isCordoned || !pressures.isEmpty }
}
