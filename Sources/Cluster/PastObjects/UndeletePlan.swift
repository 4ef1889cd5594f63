import KubeAPI

/// The manifests that put deleted objects back, in an order that works, and what the user must know about them.
public struct UndeletePlan: Sendable {
  /// A deleted object.
  struct Candidate: Sendable {
    let object: Value
    /// An object that the user has named comes back even if a controller owned it.
    var isNamed: Bool = false
    /// Whether the manifest changes what a deletion or an earlier `martlet undelete` has left.
    var exists: Bool = false
  }

  /// What pods need comes before what makes pods, which has the empty name here, as all other kinds do. Quotas come
  /// last, since the objects may be older than they are. Webhooks would refuse objects until their own pods run.
  private static let order: [String] = [
    "Namespace", "CustomResourceDefinition", "PriorityClass", "RuntimeClass", "StorageClass", "PersistentVolume",
    "LimitRange", "NetworkPolicy", "ConfigMap", "Secret", "ServiceAccount", "ClusterRole", "Role", "ClusterRoleBinding",
    "RoleBinding", "PersistentVolumeClaim", "Service", "", "Pod", "Ingress", "ResourceQuota",
    "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration",
  ]

  public private(set) var manifests: [Value] = []
  public internal(set) var notes: [String] = []

  init(_ candidates: [Candidate], claims: ClaimReturns) {
    let selected: Set<String> = Set(
      candidates.map(\.object).filter { $0.isKind("Service") && !$0["spec"]["selector"].isEmpty }
        .map { AnyObjectView($0).key })
    let idle: Set<String> = Set(candidates.compactMap { Self.idleTarget(of: $0.object) })
    var remade: [String: Int] = [:]
    var storage: [Value] = []
    for candidate in candidates {
      let object: Value = candidate.object
      if !candidate.isNamed, Self.isPassing(object) { continue }
      if !candidate.isNamed, Self.isRemade(object, servicesWithSelector: selected) {
        remade[object["kind"].string ?? "", default: 0] += 1
      } else if !candidate.isNamed, Self.hasFinished(object) {
        notes.append("\(object.title) had finished, and is left out so that it doesn't run again.")
      } else if !candidate.isNamed, HelmRecord.isDeleteHook(object) {
        notes.append("\(object.title) is left out, since Helm made it to uninstall a release.")
      } else if object.isClaim {
        // A deleted claim stays for as long as pods use it, so those pods need it even if it was terminating.
        storage.append(object)
      } else if !candidate.isNamed, AnyObjectView(object).isBeingDeleted {
        notes.append("\(object.title) was already being deleted, and is left out. To get it, name it.")
      } else if object.isKind("PersistentVolume") {
        storage.append(object)
      } else if object["spec"]["replicas"] == 0, idle.contains(object.title) {
        // The autoscaler comes back without its status, and would take the zero for a user's.
        var woken: Value = object.manifestWithManagers
        woken["spec"]["replicas"] = 1
        manifests.append(woken)
        notes.append("\(object.title) had been scaled to 0 by its autoscaler, and comes back with one replica.")
      } else {
        manifests.append(object.manifestWithManagers)
        if object["spec"]["replicas"] == 0 { notes.append("\(object.title) had been scaled to 0, and comes back so.") }
        if object.isKind("Secret"), let owner = AnyObjectView(object).controller, !candidate.isNamed {
          notes.append(
            "\(object.title) comes back, since its owner, the \(owner.kind) \(owner.name), would make other values.")
        }
      }
    }
    let held: Set<String> = Set(
      candidates.filter { $0.exists && $0.object.isClaim }.map { AnyObjectView($0.object).key })
    let bound: (manifests: [Value], notes: [String]) = claims.plan(
      for: storage.filter(\.isClaim), held: held, volumes: storage.filter { !$0.isClaim })
    manifests += bound.manifests
    notes += bound.notes
    var seen: Set<String> = []
    manifests = manifests.filter { seen.insert("\($0["apiVersion"]) \($0.title)").inserted }
      .map { (rank: Self.rank(of: $0), object: $0) }.sorted { $0.rank < $1.rank }.map(\.object)
    if !remade.isEmpty {
      let counts: String = remade.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }.joined(separator: ", ")
      notes.append("Left out, since controllers make them again: \(counts).")
    }
    if manifests.contains(where: { $0.isKind("CustomResourceDefinition", in: "apiextensions.k8s.io") }) {
      notes.append("A CustomResourceDefinition comes back too. Apply the manifests twice: kubectl needs it to exist.")
    }
  }

  /// The title of the workload that an autoscaler has scaled to zero; nil for other objects.
  private static func idleTarget(of object: Value) -> String? {
    let (view, target): (AnyObjectView, Value) = (AnyObjectView(object), object["spec"]["scaleTargetRef"])
    guard object.isKind("HorizontalPodAutoscaler", in: "autoscaling"),
      view.condition("ScaledToZero")?["status"] == "True"
    else { return nil }
    let named: Value = [
      "kind": target["kind"], "metadata": ["name": target["name"], "namespace": Value(view.namespace)],
    ]
    return named.title
  }

  private static func rank(of object: Value) -> Int {
    // The controller makes an empty token Secret's content only if the service account exists.
    let kind: String = object["type"] == "kubernetes.io/service-account-token" ? "" : object["kind"].string ?? ""
    return order.firstIndex(of: kind) ?? order.firstIndex(of: "") ?? 0
  }

  /// Whether an object describes a moment, and not what anybody asked for.
  private static func isPassing(_ object: Value) -> Bool {
    object.isKind("Event") || object.isKind("Lease", in: "coordination.k8s.io")
  }

  private static func isRemade(_ object: Value, servicesWithSelector: Set<String>) -> Bool {
    let view: AnyObjectView = AnyObjectView(object)
    // A claim that its owner makes again would get a new volume. Only a pod's claim is meant to.
    if object.isClaim { return view.controller?.kind == "Pod" }
    // Nor can an operator generate the same password again.
    if object.isKind("Secret"), view.controller != nil { return false }
    if view.controller != nil { return true }
    if object.isKind("Endpoints") {
      return servicesWithSelector.contains(view.key) || view.labels.has("endpoints.kubernetes.io/managed-by")
    }
    if object.isKind("ServiceAccount"), view.name == "default" {
      let manifest: Value = object.manifest
      return manifest.members.count == 3 && manifest["metadata"].members.count == 2
    }
    return object.isKind("ConfigMap") && view.name == "kube-root-ca.crt" || object.isIssuedByCluster
  }

  static func hasFinished(_ object: Value) -> Bool {
    if object.isKind("Pod") { return PodView(object).isFinished }
    return object.isKind("Job", in: "batch")
      && ["Complete", "Failed"].contains { AnyObjectView(object).condition($0)?["status"] == "True" }
  }
}
