import KubeAPI
import KubeClient

/// The pods among which a pod without spread constraints is spread: those that its controller and all of its Services
/// select. Source: Kubernetes, "Pod Topology Spread Constraints", built-in default constraints.
public struct SpreadGroup: Sendable {
  static let controllerTypes: [ResourceType] = [.replicaSets, .statefulSets, .replicationControllers]

  private let namespace: String
  private let selectors: [LabelSelector]
  /// The uid of a controller that wasn't found, as when its pod is cached first. Ownership then replaces its selector.
  private let owner: String?

  /// - Parameter services: at least those that select the pod.
  init(_ pod: PodView, services: [Value] = [], controller: Value? = nil) {
    let type: ResourceType? = Self.controllerType(of: pod)
    var selectors: [LabelSelector] = []
    if let controller {
      selectors = [type == .replicationControllers ? Self.selector(of: controller) : LabelSelector(specOf: controller)]
    }
    self.selectors = selectors + services.map(Self.selector).filter { $0.matches(pod.labels) }
    (namespace, owner) = (pod.namespace, type != nil && controller == nil ? pod.controllerUID : nil)
  }

  /// Lists the objects, for an `Explanation`. A kind that can't be listed is left out.
  ///
  /// - Parameter list: lists a kind in the pod's namespace.
  public static func read(for pod: PodView, list: @Sendable (ResourceType) async throws -> [Value]) async -> SpreadGroup
  {
    var controller: Value?
    if let type: ResourceType = controllerType(of: pod) {
      controller = try? await list(type).first { AnyObjectView($0).name == pod.controller?.name }
    }
    return SpreadGroup(pod, services: (try? await list(.services)) ?? [], controller: controller)
  }

  /// Nil if the pod's controller has no replicas to spread.
  static func controllerType(of pod: PodView) -> ResourceType? {
    pod.controller.flatMap { owner in controllerTypes.first { $0.kind.kind == owner.kind } }
  }

  /// The selector of a Service or a ReplicationController.
  static func selector(of object: Value) -> LabelSelector {
    object["spec"]["selector"].isEmpty ? .nothing : LabelSelector(labels: object["spec"]["selector"])
  }

  /// Cuts a Service or a controller down for the cache.
  static func trim(_ object: Value) -> Value {
    var metadata: Value = [:]
    for field in ["name", "namespace", "uid", "resourceVersion"] { metadata[field] = object["metadata"][field] }
    return ["metadata": metadata, "spec": ["selector": object["spec"]["selector"]]]
  }

  /// Whether the pod has neither such a controller nor a Service, and so isn't spread.
  var isEmpty: Bool { owner == nil && selectors.isEmpty }

  func contains(_ pod: PodView) -> Bool {
    !isEmpty && pod.namespace == namespace && (owner == nil || pod.controllerUID == owner) && selects(pod.labels)
  }

  func members(among classes: EquivalenceClasses) -> [EquivalenceClass] {
    guard let owner else { return classes.matching(selectors, in: namespace) }
    return classes.owned(by: owner).filter { selects($0.labels) }
  }

  private func selects(_ labels: Value) -> Bool { selectors.allSatisfy { $0.matches(labels) } }
}
