import KubeAPI

/// The manifests that put deleted objects back, in an order that works, and what the user must know about them.
public struct UndeletePlan: Sendable {
  /// A deleted object that doesn't exist now.
  struct Candidate: Sendable {
    let object: Value
    /// An object that the user has named comes back even if a controller owned it.
    var isNamed: Bool = false
  }

  /// A claim's PersistentVolume as it was before the deletion, and as it is now.
  struct Volume: Sendable {
    var past: Value?
    var present: Value?
    /// Whether the node of a local volume still has its directory; nil if that is unknown.
    var hasDirectory: Bool?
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

  /// - Parameter volumes: by their names.
  init(_ candidates: [Candidate], volumes: [String: Volume]) {
    let selected: Set<String> = Set(
      candidates.map(\.object).filter { $0.isKind("Service") && !$0["spec"]["selector"].isEmpty }
        .map { AnyObjectView($0).key })
    var remade: [String: Int] = [:]
    for candidate in candidates {
      let object: Value = candidate.object
      if !candidate.isNamed, Self.isPassing(object) { continue }
      if !candidate.isNamed, Self.isRemade(object, servicesWithSelector: selected) {
        remade[object["kind"].string ?? "", default: 0] += 1
      } else if !candidate.isNamed, Self.hasFinished(object) {
        notes.append("\(object.title) had finished, and is left out so that it doesn't run again.")
      } else if object.isKind("PersistentVolumeClaim") {
        add(claim: object, volumes: volumes)
      } else {
        manifests.append(object.manifestWithManagers)
        if object.isKind("Secret"), let owner = AnyObjectView(object).controller, !candidate.isNamed {
          notes.append(
            "\(object.title) comes back, since its owner, the \(owner.kind) \(owner.name), would make other values.")
        }
      }
    }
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

  private static func rank(of object: Value) -> Int {
    // The controller makes an empty token Secret's content only if the service account exists.
    let kind: String = object["type"] == "kubernetes.io/service-account-token" ? "" : object["kind"].string ?? ""
    return order.firstIndex(of: kind) ?? order.firstIndex(of: "") ?? 0
  }

  /// Whether an object describes a moment, and not what anybody asked for.
  private static func isPassing(_ object: Value) -> Bool {
    object.isKind("Event") || object.isKind("Lease", in: "coordination.k8s.io") || AnyObjectView(object).isBeingDeleted
  }

  private static func isRemade(_ object: Value, servicesWithSelector: Set<String>) -> Bool {
    let view: AnyObjectView = AnyObjectView(object)
    // A claim that its owner makes again would get a new volume. Only a pod's claim is meant to.
    if object.isKind("PersistentVolumeClaim") { return view.controller?.kind == "Pod" }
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
    return object.isKind("ConfigMap") && view.name == "kube-root-ca.crt"
  }

  static func hasFinished(_ object: Value) -> Bool {
    if object.isKind("Pod") { return PodView(object).isFinished }
    return object.isKind("Job", in: "batch")
      && ["Complete", "Failed"].contains { AnyObjectView(object).condition($0)?["status"] == "True" }
  }

  // MARK: Volumes

  private mutating func add(claim: Value, volumes: [String: Volume]) {
    var manifest: Value = claim.manifestWithManagers
    defer { manifests.append(manifest) }
    guard let name = claim["spec"]["volumeName"].string, !name.isEmpty else { return }
    let view: AnyObjectView = AnyObjectView(claim)
    let volume: Volume = volumes[name] ?? Volume()
    let newest: Value = volume.present ?? volume.past ?? .null
    let user: Value = newest["spec"]["claimRef"]
    let policy: String = newest["spec"]["persistentVolumeReclaimPolicy"].string ?? "unknown"
    let node: String? = VolumeView(newest).trashNode
    let loss: String? =
      if !user.isNull, user["namespace"].string != view.namespace || user["name"].string != view.name {
        "its volume \(name) now belongs to the claim \(user["namespace"].string ?? "")/\(user["name"].string ?? "")"
      } else if let node {
        volume.hasDirectory == false
          ? "its volume \(name) was deleted, and is not in the trash of the node \(node)" : nil
      } else if policy != "Retain" {
        "its volume \(name) \(volume.present == nil ? "was" : "is being") deleted (reclaim policy \(policy))"
      } else {
        nil
      }
    if let loss {
      manifest["spec"].remove("volumeName")
      return notes.append("THE DATA OF \(claim.title) IS GONE: \(loss). The claim gets another volume.")
    }
    var reserved: Value = volume.present == nil ? newest.manifestWithManagers : newest.manifest
    reserved["spec"]["claimRef"] = [
      "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": Value(view.namespace), "name": Value(view.name),
    ]
    // `kubectl apply` keeps the fields that a manifest lacks, and the former claim's UID would keep the volume
    // released.
    if volume.present != nil { for key in ["uid", "resourceVersion"] { reserved["spec"]["claimRef"][key] = "" } }
    manifests.append(reserved)
    if let node {
      return notes.append(
        volume.hasDirectory == true
          ? "\(claim.title) is bound to \(name) again, with its data on the node \(node)."
          : "\(claim.title) is bound to \(name) again, but the node \(node) hasn't reported whether it has the data. "
            + "If that node is lost, remove the volume and the claim's volumeName from the manifests.")
    }
    notes.append(
      volume.present != nil
        ? "\(claim.title) is bound to its retained volume \(name) again, with its data."
        : "\(claim.title) is bound to \(name) again. That PersistentVolume was deleted, but with the policy Retain: "
          + "the data is there unless somebody has removed it.")
  }
}
