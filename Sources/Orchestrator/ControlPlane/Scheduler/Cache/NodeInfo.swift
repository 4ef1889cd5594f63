import KubeAPI

/// A node's place in the snapshot's arrays. It stays the same while the node, or a pod on it, is known.
typealias NodeSlot = Int

/// A node and the pods on it.
public struct NodeInfo: Sendable {
  public let name: String
  /// Null where pods name a node that isn't known, or no longer.
  public private(set) var object = NodeView(.null)
  /// The requests of all pods on the node.
  public private(set) var requested = ResourceAmounts()
  /// Pods by uid.
  public private(set) var pods: [String: PodView] = [:]
  /// Further pods, which count in `requested` but aren't kept. Only a `PlacementSurvey` has any.
  private var tallied: Int = 0
  public private(set) var allocatable = ResourceAmounts()
  /// How many pods there may be; nil without a bound.
  private(set) var podLimit: Int64?
  private(set) var isCordoned = false
  /// NoSchedule and NoExecute taints: both keep new pods off the node.
  private(set) var noScheduleTaints: [Value] = []
  /// PreferNoSchedule taints: they only lower the node's score.
  private(set) var preferNoScheduleTaints: [Value] = []

  init(name: String) { self.name = name }

  var isKnown: Bool { !object.object.isNull }
  var podCount: Int { pods.count + tallied }

  mutating func update(_ object: NodeView) {
    self.object = object
    allocatable = object.allocatable
    isCordoned = object.isUnschedulable
    podLimit = object.object["status"]["allocatable"]["pods"].quantity?.value
    let taints = object.taints
    preferNoScheduleTaints = taints.filter { $0["effect"] == "PreferNoSchedule" }
    noScheduleTaints = taints.filter { ["NoSchedule", "NoExecute"].contains($0["effect"].string) }
  }

  mutating func add(_ pod: PodView) {
    pods[pod.uid] = pod
    requested.add(pod.heldRequests)
  }

  mutating func tally(_ pod: PodView) {
    tallied += 1
    requested.add(pod.heldRequests)
  }

  mutating func untally(_ pod: PodView) {
    tallied -= 1
    requested.subtract(pod.heldRequests)
  }

  mutating func remove(pod uid: String) -> PodView? {
    guard let pod = pods.removeValue(forKey: uid) else { return nil }
    requested.subtract(pod.heldRequests)
    return pod
  }
}

/// Millicores and bytes: the two resources that nearly every pod requests.
struct ComputeResources: Sendable {
  /// Amounts are cut off here, so that a hundred times the sum of two fits an integer.
  private static let most = Int64.max / 256

  let cpu: Int64
  let memory: Int64

  /// Rounds up.
  init(requested amounts: ResourceAmounts) {
    cpu = min(amounts["cpu"].milliValue, Self.most)
    memory = min(amounts["memory"].value, Self.most)
  }

  /// Rounds down, and stays below a request that was cut off.
  init(allocatable amounts: ResourceAmounts) {
    cpu = Int64(min(amounts["cpu"].nanoUnits / 1_000_000, Int128(Self.most - 1)))
    memory = Int64(min(amounts["memory"].nanoUnits / 1_000_000_000, Int128(Self.most - 1)))
  }
}

/// What a scheduling cycle reads of each of hundreds of nodes: plain numbers in one cache line, without references.
struct NodeUsage: Sendable {
  let allocatable: ComputeResources
  let requested: ComputeResources
  let pods: Int
  /// Whether the node has no cordon, no NoSchedule taint, and room for one more pod.
  private let isOpen: Bool
  let hasPreferNoScheduleTaints: Bool

  init(_ node: NodeInfo) {
    allocatable = ComputeResources(allocatable: node.allocatable)
    requested = ComputeResources(requested: node.requested)
    pods = node.podCount
    isOpen = !node.isCordoned && node.noScheduleTaints.isEmpty && Int64(pods) < node.podLimit ?? .max
    hasPreferNoScheduleTaints = !node.preferNoScheduleTaints.isEmpty
  }

  /// True where cordon, taints, pod count, CPU and memory surely allow a pod. Otherwise the filters have to decide.
  func surelyAdmits(_ request: ComputeResources) -> Bool {
    isOpen && requested.cpu + request.cpu <= allocatable.cpu && requested.memory + request.memory <= allocatable.memory
  }
}
