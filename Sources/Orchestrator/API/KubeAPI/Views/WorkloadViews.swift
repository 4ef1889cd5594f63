public struct NodeView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// The reason of `Ready=False` on a node that can start no pod, but still runs and probes those that it has.
  public static let machineProblem: String = "MachineProblem"
  /// A node may not give itself this label.
  public static let controlPlaneLabel: String = "node-role.kubernetes.io/control-plane"
  /// The annotation of a node whose machine leaves network policies to its CNI plug-in.
  public static let policyEnforcerKey: String = "martlet.io/policy-enforcer"
  /// The annotations by which a control-plane machine names the cluster's virtual IP, and why it can't hold it.
  public static let virtualIPKey: String = "martlet.io/virtual-ip"
  public static let virtualIPProblemKey: String = "martlet.io/virtual-ip-problem"
  /// The annotation by which a node lists the watched nodes whose pods it can't reach.
  public static let unreachableKey: String = "martlet.io/unreachable-nodes"

  /// The subject of a node's events. `kubectl describe node` finds those whose uid is the node's name.
  public static func eventSubject(_ name: String) -> Value {
    ["apiVersion": "v1", "kind": "Node", "metadata": ["name": Value(name), "uid": Value(name)]]
  }

  public var isControlPlane: Bool { labels.has(Self.controlPlaneLabel) }
  public var unreachableNodes: [String] {
    (annotations[Self.unreachableKey].string ?? "").split(separator: ",").map(String.init)
  }
  public var isReady: Bool { condition("Ready")?["status"] == "True" }
  public var isUnschedulable: Bool { object["spec"]["unschedulable"] == true }
  public var taints: [Value] { object["spec"]["taints"].elements }
  public var capacity: ResourceAmounts { ResourceAmounts(object["status"]["capacity"]) }
  /// What is there for pods.
  public var allocatable: ResourceAmounts {
    let allocatable = object["status"]["allocatable"]
    return ResourceAmounts(allocatable.isNull ? object["status"]["capacity"] : allocatable)
  }
  /// The address of a type, such as `InternalIP`.
  public func address(_ type: String) -> String? {
    object["status"]["addresses"].elements.first { $0["type"].string == type }?["address"].string
  }

  /// Whether Martlet's agent runs the node, and not a kubelet; nil until the node has reported its runtime.
  public var hasMartletAgent: Bool? {
    let runtime = object["status"]["nodeInfo"]["containerRuntimeVersion"].string ?? ""
    return runtime.isEmpty ? nil : runtime.hasPrefix("crun://") || runtime.hasSuffix("+martlet")
  }
}

public struct DeploymentView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public var replicas: Int64 { object["spec"]["replicas"].integer ?? 1 }
  public var selector: LabelSelector {
    (try? LabelSelector(object: object["spec"]["selector"])) ?? .nothing
  }
  public var template: Value { object["spec"]["template"] }
  public var isPaused: Bool { object["spec"]["paused"] == true }
  public var minReadySeconds: Int64 { object["spec"]["minReadySeconds"].integer ?? 0 }
  public var revisionHistoryLimit: Int64 { object["spec"]["revisionHistoryLimit"].integer ?? 10 }
  public var progressDeadlineSeconds: Int64 {
    object["spec"]["progressDeadlineSeconds"].integer ?? 600
  }
  public var isRecreate: Bool { object["spec"]["strategy"]["type"] == "Recreate" }
  /// Pods above the wanted number during a rolling update; percentages round up.
  public var maxSurge: Int64 { limits.surge }
  /// Pods below the wanted number during a rolling update; percentages round down. Both limits are
  /// never zero at once.
  public var maxUnavailable: Int64 { limits.unavailable }

  private var limits: (surge: Int64, unavailable: Int64) {
    if isRecreate { return (0, replicas) }
    let rolling = object["spec"]["strategy"]["rollingUpdate"]
    let surge = rolling["maxSurge"].scaled(to: replicas, roundsUp: true) ?? 0
    let unavailable = rolling["maxUnavailable"].scaled(to: replicas, roundsUp: false) ?? 0
    if surge == 0, unavailable == 0 { return (0, 1) }
    return (surge, min(unavailable, replicas))
  }
}

/// A ReplicaSet, or a ReplicationController, which differs in its selector alone.
public struct ReplicaSetView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public var replicas: Int64 { object["spec"]["replicas"].integer ?? 1 }
  public var selector: LabelSelector { .ofWorkload(object) }
  public var template: Value { object["spec"]["template"] }
  public var minReadySeconds: Int64 { object["spec"]["minReadySeconds"].integer ?? 0 }
}

extension LabelSelector {
  /// The selector of anything that has a template and replicas. A ReplicationController's is a map of labels.
  public static func ofWorkload(_ object: Value) -> LabelSelector {
    let selector = object["spec"]["selector"]
    if object["kind"] == "ReplicationController" {
      return selector.isEmpty ? .nothing : LabelSelector(labels: selector)
    }
    return (try? LabelSelector(object: selector)) ?? .nothing
  }
}

extension Value {
  /// A number, or a percentage of `total`; nil for anything else.
  public func scaled(to total: Int64, roundsUp: Bool) -> Int64? {
    switch self {
    case .integer(let number): return number
    case .string(let text):
      guard text.hasSuffix("%"), let percent = Int64(text.dropLast()), percent >= 0 else {
        return nil
      }
      let (product, overflow) = percent.multipliedReportingOverflow(by: total)
      if overflow { return nil }
      return roundsUp ? product / 100 + (product % 100 > 0 ? 1 : 0) : product / 100
    default: return nil
    }
  }
}
