/// A claim to storage that outlives pods, read. Source: Kubernetes, "Persistent Volumes".
public struct VolumeClaimView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// The annotation by which the scheduler says where the claim's first pod goes.
  public static let selectedNodeKey = "volume.kubernetes.io/selected-node"
  /// The annotation by which somebody is asked to make a volume.
  public static let provisionerKey = "volume.kubernetes.io/storage-provisioner"
  /// Keeps a claim while pods use it.
  public static let protection = "kubernetes.io/pvc-protection"

  /// The volume that it has got, or that its author wants; empty for any.
  public var volumeName: String { object["spec"]["volumeName"].string ?? "" }
  /// Empty for volumes without a class.
  public var className: String { StorageClassView.name(in: object) ?? "" }
  /// Whether the claim leaves its class to the cluster's default. An empty name asks for a volume without a class.
  public var takesDefaultClass: Bool { StorageClassView.name(in: object) == nil }
  public var isBound: Bool { object["status"]["phase"] == "Bound" }
  /// How much room it asks for.
  public var size: Quantity { object["spec"]["resources"]["requests"]["storage"].quantity ?? .zero }
  /// Whether one pod at a time may use it.
  public var isForOnePod: Bool { object["spec"]["accessModes"].strings.contains("ReadWriteOncePod") }
  public var selectedNode: String? { annotations[Self.selectedNodeKey].string }

  /// What a volume calls the claim that has it.
  public var reference: Value {
    [
      "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": Value(namespace),
      "name": Value(name), "uid": Value(uid),
    ]
  }

  /// Whether a volume's `claimRef` names this claim. One without a uid keeps the volume for whoever comes by that name.
  public func isNamed(by reference: Value) -> Bool {
    let uid = reference["uid"].string ?? ""
    return reference["name"].string == name && reference["namespace"].string == namespace
      && (uid.isEmpty || uid == self.uid)
  }
}

/// A piece of storage, read.
public struct VolumeView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// Keeps a volume while a claim has it.
  public static let protection = "kubernetes.io/pv-protection"

  public var className: String { StorageClassView.name(in: object) ?? "" }
  /// The claim that has it; null for none.
  public var claim: Value { object["spec"]["claimRef"] }
  public var capacity: Quantity { object["spec"]["capacity"]["storage"].quantity ?? .zero }

  /// Whether pods on a node can use it.
  public func isReachable(from node: NodeView) -> Bool {
    NodeSelector.matches(object["spec"]["nodeAffinity"]["required"], node)
  }

  /// Whether it is free, and what a claim asks for.
  public func fits(_ claim: VolumeClaimView) -> Bool {
    let selector: Value = claim.object["spec"]["selector"]
    return self.claim.isNull && mismatch(for: claim) == nil
      && (selector.isNull || ((try? LabelSelector(object: selector))?.matches(labels) ?? false))
  }

  /// Why a claim can't have this volume, in Kubernetes' words. Quotas go by the claim's class, so the classes may differ
  /// only if an administrator has reserved the volume.
  ///
  /// - Parameter isRecreated: the claim had lost this volume, and an operator has restored it.
  package func mismatch(for claim: VolumeClaimView, isRecreated: Bool = false) -> String? {
    if isBeingDeleted { return "the volume is marked for deletion \"\(name)\"" }
    let (own, wanted): (Value, Value) = (object["spec"], claim.object["spec"])
    // A block device that is taken for a file system would be formatted.
    let hasMode: Bool = (own["volumeMode"].string == "Block") == (wanted["volumeMode"].string == "Block")
    let otherMode: String? = hasMode ? nil : "incompatible volumeMode"
    if isRecreated { return otherMode }
    if capacity < claim.size { return "requested PV is too small" }
    if self.claim.isNull, className != claim.className { return "storageClassName does not match" }
    if (own["volumeAttributesClassName"].string ?? "") != (wanted["volumeAttributesClassName"].string ?? "") {
      return "volumeAttributesClassName does not match"
    }
    let hasAccess: Bool = wanted["accessModes"].strings.allSatisfy(own["accessModes"].strings.contains)
    return otherMode ?? (hasAccess ? nil : "incompatible accessMode")
  }
}

/// A volume as its CSI driver knows it. Several PersistentVolumes may name the same one.
public struct CSIVolumeID: Sendable, Hashable, CustomStringConvertible {
  public let driver: String
  public let handle: String

  private static let prefix: String = "kubernetes.io/csi/"

  /// Nil for other types of volumes.
  public init?(_ volume: VolumeView) {
    let source = volume.object["spec"]["csi"]
    guard let driver = source["driver"].string, let handle = source["volumeHandle"].string else { return nil }
    (self.driver, self.handle) = (driver, handle)
  }

  /// Reads `description`.
  public init?(uniqueName name: String) {
    let parts = name.dropFirst(Self.prefix.count).split(separator: "^", maxSplits: 1)
    guard name.hasPrefix(Self.prefix), parts.count == 2 else { return nil }
    (driver, handle) = (String(parts[0]), String(parts[1]))
  }

  /// The name in a node's `volumesInUse` and `volumesAttached`.
  public var description: String { "\(Self.prefix)\(driver)^\(handle)" }
}

/// A kind of storage, read. Source: Kubernetes, "Storage Classes".
public struct StorageClassView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  static let defaultKey = "storageclass.kubernetes.io/is-default-class"
  /// The annotation that named the class of a claim or a volume before `storageClassName` existed.
  public static let betaKey: String = "volume.beta.kubernetes.io/storage-class"
  /// Stands where nobody makes volumes.
  public static let noProvisioner = "kubernetes.io/no-provisioner"
  /// Makes directories of the node that a claim's first pod runs on.
  public static let localProvisioner = "martlet.io/local"

  public var provisioner: String { object["provisioner"].string ?? "" }
  /// Whether claims that name no class are of this one.
  public var isDefault: Bool {
    annotations[Self.defaultKey] == "true" || annotations["storageclass.beta.kubernetes.io/is-default-class"] == "true"
  }
  /// Whether claims get a volume only when it is known where their first pod goes.
  public var waitsForConsumer: Bool { object["volumeBindingMode"] == "WaitForFirstConsumer" }

  /// The class that a claim or a volume names. The annotation takes precedence, as it does for external provisioners.
  static func name(in object: Value) -> String? {
    object["metadata"]["annotations"][betaKey].string ?? object["spec"]["storageClassName"].string
  }

  /// The class that a cluster has which wasn't given any.
  public static let local: Value = [
    "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
    "metadata": ["name": "local", "annotations": [defaultKey: "true"]],
    "provisioner": Value(localProvisioner), "volumeBindingMode": "WaitForFirstConsumer",
  ]
}

extension PodView {
  /// Why a claim that has the name of one of the pod's own isn't that, in Kubernetes' words; nil if it is: an earlier pod
  /// of the same name may have left its own, with what is on it.
  public func objection(toOwn claim: VolumeClaimView) -> String? {
    claim.controllerUID == uid
      ? nil : "PVC \(namespace)/\(claim.name) was not created for pod \(namespace)/\(name) (pod is not owner)"
  }

  /// The pod's volumes that are claims, and the claims' names. An ephemeral volume's claim is the pod's own, and made
  /// after it.
  public var claims: [(volume: String, claim: String, isOwn: Bool)] {
    object["spec"]["volumes"].elements.compactMap { volume in
      let own = volume["name"].string ?? ""
      if let name = volume["persistentVolumeClaim"]["claimName"].string { return (own, name, false) }
      return volume["ephemeral"].isNull ? nil : (own, "\(name)-\(own)", true)
    }
  }
}
