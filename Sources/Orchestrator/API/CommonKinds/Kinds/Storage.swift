import KubeAPI
import KubeSchema

// Volumes that outlive pods, and who asks for them. Source: Kubernetes, "Persistent Volumes".

package enum AccessModes {
  static let all = ["ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod"]

  static func problems(_ modes: Value, _ path: FieldPath) -> [FieldError] {
    if modes.isEmpty { return [.required(path, "at least 1 access mode is required")] }
    let errors: [FieldError] = modes.elements.filter { !all.contains($0.string ?? "") }.mapErrors {
      .notSupported(path, $0, all)
    }
    let isMixed = modes.strings.contains("ReadWriteOncePod") && Set(modes.strings).count > 1
    return errors
      + (isMixed ? [.forbidden(path, "may not use ReadWriteOncePod with other access modes")] : [])
  }

  /// As tables show them: `RWO,ROX`.
  package static func abbreviated(_ modes: Value) -> String {
    let names = [
      "ReadWriteOnce": "RWO", "ReadOnlyMany": "ROX", "ReadWriteMany": "RWX",
      "ReadWriteOncePod": "RWOP",
    ]
    return modes.strings.compactMap { names[$0] }.joined(separator: ",")
  }
}

struct PersistentVolumeClaimStrategy: ResourceStrategy {
  let hasStatus = true
  let answersDeletedObject = true

  func prepareForCreate(_ claim: inout Value) {
    standardPrepareForCreate(&claim)
    claim["status"] = ["phase": "Pending"]
    Self.dropForeignSource(&claim["spec"], from: .null)
    Self.alignSources(&claim["spec"])
  }

  func prepareForUpdate(_ claim: inout Value, from old: Value) {
    standardPrepareForUpdate(&claim, from: old)
    Self.dropForeignSource(&claim["spec"], from: old["spec"])
    Self.alignSources(&claim["spec"])
  }

  /// The feature gate for sources in other namespaces is off in every version.
  private static func dropForeignSource(_ spec: inout Value, from old: Value) {
    if !spec["dataSourceRef"]["namespace"].isEmpty, !old.has("dataSourceRef") { spec.remove("dataSourceRef") }
  }

  /// What a volume is to begin with has an old name and a new one, and who makes volumes may know only one of them.
  private static func alignSources(_ spec: inout Value) {
    let (old, new) = (spec["dataSource"], spec["dataSourceRef"])
    if new.isNull, !old.isNull {
      // Kubernetes ignores an invalid `dataSource`, and charts send an empty one.
      let isInvalid = old["apiGroup"].isEmpty && old["kind"] != "PersistentVolumeClaim"
      if isInvalid { spec.remove("dataSource") } else { spec["dataSourceRef"] = old }
    } else if old.isNull, !new.isNull, new["namespace"].isEmpty {
      spec["dataSource"] = new
    }
  }

  func validate(_ claim: Value) -> [FieldError] {
    var validation = PodValidation()
    validation.validate(volumeClaim: claim["spec"], FieldPath("spec"))
    return validation.errors.all
  }

  /// Once made, a claim only gets its volume's name and, if it had none, a class; with its volume it may change its
  /// size, but never to less than it has. Source: Kubernetes, "Persistent Volumes".
  func validateUpdate(_ claim: Value, from old: Value) -> [FieldError] {
    let (now, then) = (VolumeClaimView(claim), VolumeClaimView(old))
    var (new, before) = (claim["spec"], old["spec"])
    Self.alignSources(&before)
    if before["volumeName"].isEmpty { before["volumeName"] = new["volumeName"] }
    // The beta annotation names the class too, and quotas count by class. Its value may only move into the field.
    let key: String = StorageClassView.betaKey
    let (annotation, known): (Value, Value) = (
      claim["metadata"]["annotations"][key], old["metadata"]["annotations"][key]
    )
    let gainsClass: Bool = before["storageClassName"].isNull && (known.isNull || known == new["storageClassName"])
    if gainsClass { before["storageClassName"] = new["storageClassName"] }
    if annotation.asText != known.asText, !(gainsClass && annotation.isNull) {
      return [.invalid(FieldPath("metadata.annotations").child(key), annotation.asText, "field is immutable")]
    }
    let attributes: Value = new["volumeAttributesClassName"]
    if attributes.isEmpty, attributes != before["volumeAttributesClassName"],
      old["status"].has("currentVolumeAttributesClassName")
    {
      let rule: String = "is forbidden when status.currentVolumeAttributesClassName is not nil"
      let path: FieldPath = FieldPath("spec.volumeAttributesClassName")
      return [.forbidden(path, "update to \(attributes.isNull ? "nil" : "empty string") \(rule)")]
    }
    if now.isBound { before["volumeAttributesClassName"] = new["volumeAttributesClassName"] }
    if now.isBound || now.size == then.size {
      new["resources"]["requests"]["storage"] = before["resources"]["requests"]["storage"]
    }
    guard new == before else {
      return [
        .forbidden(
          FieldPath("spec"),
          "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims"
        )
      ]
    }
    if now.size < then.size, now.size <= claim["status"]["capacity"]["storage"].quantity ?? .zero {
      return [
        .forbidden(
          FieldPath("spec").child("resources").child("requests").child("storage"),
          "field can not be less than status.capacity")
      ]
    }
    return validate(claim)
  }

  private static let resizeStates: [String] = [
    "ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress", "NodeResizeInfeasible",
    "NodeResizePending",
  ]

  func validateStatusUpdate(_ claim: Value, from old: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    let (status, path): (Value, FieldPath) = (claim["status"], FieldPath("status"))
    for list in ["capacity", "allocatedResources"] {
      validation.notNegative(amounts: status[list], path.child(list).key)
    }
    for list in ["allocatedResourceStatuses", "allocatedResources"] {
      for name in status[list].members.map(\.key) {
        validation.check(Value(name), path.child(list), rule: Names.qualifiedNameProblems)
        if !name.contains("/") || name.contains("kubernetes.io/") {
          validation.supported(Value(name), ["storage"], path.child(list))
        }
      }
    }
    for member in status["allocatedResourceStatuses"].members {
      validation.supported(member.value, Self.resizeStates, path.child("allocatedResourceStatuses"))
    }
    return validation.errors.all
  }
}

struct PersistentVolumeStrategy: ResourceStrategy {
  let hasStatus = true
  let answersDeletedObject = true

  /// What volumes have besides their source.
  private static let common: Set<String> = [
    "accessModes", "capacity", "claimRef", "mountOptions", "nodeAffinity",
    "persistentVolumeReclaimPolicy", "storageClassName", "volumeAttributesClassName", "volumeMode",
  ]

  func applyDefaults(_ volume: inout Value) {
    if volume["spec"]["persistentVolumeReclaimPolicy"].isEmpty {
      volume["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    }
    volume["spec"].setDefault("volumeMode", to: "Filesystem")
  }

  func prepareForCreate(_ volume: inout Value) {
    standardPrepareForCreate(&volume)
    volume["status"] = [
      "phase": "Pending", "lastPhaseTransitionTime": volume["metadata"]["creationTimestamp"],
    ]
  }

  /// The server records when the phase changed, unless the writer does.
  func fillTimes(_ volume: inout Value, from old: Value, now: Timestamp) {
    let key: String = "lastPhaseTransitionTime"
    guard volume["status"][key].isNull || volume["status"][key] == old["status"][key] else { return }
    let isSamePhase: Bool = volume["status"]["phase"] == old["status"]["phase"]
    volume["status"][key] = isSamePhase ? old["status"][key] : Value(now)
  }

  /// Where the volume's content is: `hostPath`, `nfs` and the like.
  static func sources(of volume: Value) -> [String] {
    volume["spec"].members.map(\.key).filter { !common.contains($0) }
  }

  func validate(_ volume: Value) -> [FieldError] {
    let (spec, path) = (volume["spec"], FieldPath("spec"))
    var validation = PodValidation()
    validation.require(["accessModes", "capacity"], of: spec, path)
    if !spec["accessModes"].isEmpty {
      validation.errors += AccessModes.problems(spec["accessModes"], path.child("accessModes"))
    }
    let size = spec["capacity"]["storage"]
    if size.isNull || spec["capacity"].members.count > 1 {
      validation.errors.append(.notSupported(path.child("capacity"), spec["capacity"], ["storage"]))
    } else if size.quantity ?? .zero <= .zero {
      validation.errors.append(
        .invalid(path.child("capacity").key("storage"), size, "must be greater than zero"))
    }
    validation.supported(
      spec["persistentVolumeReclaimPolicy"], ["Delete", "Recycle", "Retain"],
      path.child("persistentVolumeReclaimPolicy"))
    validation.named(spec["storageClassName"], path.child("storageClassName")) { Names.subdomainProblems($0) }
    validation.volumeMode(spec["volumeMode"], path.child("volumeMode"))
    validation.validate(sources: spec.members.filter { !Self.common.contains($0.key) }, path)
    if spec.has("csi") { validation.validate(persistentCSI: spec["csi"], path.child("csi")) }
    if spec["persistentVolumeReclaimPolicy"] == "Recycle", let folder: String = spec["hostPath"]["path"].string,
      folder.hasPrefix("/"), folder.split(separator: "/").allSatisfy({ $0 == "." })
    {
      validation.errors.append(
        .forbidden(path.child("persistentVolumeReclaimPolicy"), "may not be 'recycle' for a hostPath mount of '/'"))
    }
    let (affinity, place) = (spec["nodeAffinity"], path.child("nodeAffinity"))
    if affinity.has("required") {
      validation.validate(nodeSelector: affinity["required"], place.child("required"))
    } else if !affinity.isNull {
      validation.errors.append(.required(place.child("required"), "must specify required node constraints"))
    } else if spec.has("local") {
      validation.errors.append(.required(place, "Local volume requires node affinity"))
    }
    if let name = spec.find("volumeAttributesClassName") {
      validation.required(
        name, path.child("volumeAttributesClassName"), "an empty string is disallowed", rule: TextRule.subdomain)
      if !spec.has("csi") {
        validation.errors.append(
          .required(path.child("csi"), "has to be specified when using volumeAttributesClassName"))
      }
    }
    return validation.errors.all
  }

  func validateUpdate(_ volume: Value, from old: Value) -> [FieldError] {
    // Martlet's own directories move to another node of their machine when theirs is no longer run.
    var old = old
    if old["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"].string == StorageClassView.localProvisioner,
      old["spec"].has("local"), volume["spec"].has("local")
    {
      for field in ["local", "nodeAffinity"] { old["spec"][field] = volume["spec"][field] }
    }
    // A volume that is older than its driver's support for expansion may get the Secret for it.
    if old["spec"].has("csi"), let secret: Value = volume["spec"]["csi"].find("controllerExpandSecretRef") {
      old["spec"]["csi"].setDefault("controllerExpandSecretRef", to: secret)
    }
    for source in Self.sources(of: old) where volume["spec"][source] != old["spec"][source] {
      return [
        .forbidden(
          FieldPath("spec").child("persistentvolumesource"),
          "spec.persistentvolumesource is immutable after creation")
      ]
    }
    var errors = validate(volume)
    if old["spec"].has("volumeAttributesClassName"), !volume["spec"].has("volumeAttributesClassName") {
      errors.append(
        .forbidden(FieldPath("spec.volumeAttributesClassName"), "update from non-nil value to nil is forbidden"))
    }
    Self.adoptStableLabels(of: volume["spec"]["nodeAffinity"], in: &old["spec"]["nodeAffinity"])
    // What is on a volume is where it is. Where nobody had said, somebody may.
    for field in ["volumeMode", "nodeAffinity"] where volume["spec"][field] != old["spec"][field] {
      if field == "nodeAffinity", old["spec"][field].isNull { continue }
      errors.append(.invalid(FieldPath(field), volume["spec"][field], "field is immutable"))
    }
    return errors
  }

  /// A node affinity may replace a beta label with its successor, since newer nodes may lack the beta label.
  private static func adoptStableLabels(of affinity: Value, in old: inout Value) {
    let (terms, list): (String, String) = ("nodeSelectorTerms", "matchExpressions")
    for (termIndex, term) in old["required"][terms].elements.enumerated() {
      for (index, requirement) in term[list].elements.enumerated() {
        guard let stable: String = PodWarnings.oldLabels[requirement["key"].string ?? ""]?.instead,
          affinity["required"][terms][termIndex][list][index]["key"].string == stable
        else { continue }
        old["required"][terms][termIndex][list][index]["key"] = Value(stable)
      }
    }
  }
}

struct StorageClassStrategy: ResourceStrategy {
  let answersDeletedObject = true

  func applyDefaults(_ object: inout Value) {
    object.setDefault("reclaimPolicy", to: "Delete")
    object.setDefault("volumeBindingMode", to: "Immediate")
  }

  func validate(_ object: Value) -> [FieldError] {
    var validation = PodValidation()
    validation.validate(provisioner: object["provisioner"], FieldPath("provisioner"))
    validation.validate(driverParameters: object["parameters"])
    if !object["reclaimPolicy"].isEmpty {
      validation.supported(object["reclaimPolicy"], ["Delete", "Retain"], FieldPath("reclaimPolicy"))
    }
    for (term, path) in validation.items(object["allowedTopologies"], FieldPath("allowedTopologies")) {
      for (label, path) in validation.items(
        term["matchLabelExpressions"], path.child("matchLabelExpressions"), key: "key")
      {
        validation.require(["values"], of: label, path)
        validation.distinct(label["values"], path.child("values"))
        validation.check(label["key"], path.child("key"), rule: Names.qualifiedNameProblems)
      }
    }
    validation.supported(
      object["volumeBindingMode"], ["Immediate", "WaitForFirstConsumer"],
      FieldPath("volumeBindingMode"))
    return validation.errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    let fixed = ["parameters", "provisioner", "reclaimPolicy", "volumeBindingMode"]
    let errors: [FieldError] = fixed.filter { object[$0] != old[$0] }.map {
      .forbidden(FieldPath($0), "updates to \($0) are forbidden.")
    }
    return errors + validate(object)
  }
}

extension PodValidation {
  /// The specification of a claim, or of a template of claims.
  mutating func validate(volumeClaim spec: Value, _ path: FieldPath) {
    errors += AccessModes.problems(spec["accessModes"], path.child("accessModes"))
    errors += SelectorValidation.validate(spec["selector"], path.child("selector"))
    let (size, place) = (spec["resources"]["requests"]["storage"], path.child("resources").key("storage"))
    if size.isNull {
      errors.append(.required(place))
    } else if size.quantity?.value ?? 0 <= 0 {
      errors.append(.invalid(place, size, "must be greater than zero"))
    }
    for key in ["storageClassName", "volumeAttributesClassName"] {
      named(spec[key], path.child(key), rule: TextRule.subdomain)
    }
    volumeMode(spec["volumeMode"], path.child("volumeMode"))
    for key in ["dataSource", "dataSourceRef"] where spec.has(key) {
      let (source, path) = (spec[key], path.child(key))
      require(["name", "kind"], of: source, path)
      named(source["apiGroup"], path.child("apiGroup"), rule: TextRule.subdomain)
      if source["apiGroup"].isEmpty, source["kind"] != "PersistentVolumeClaim" {
        errors.append(
          .invalid(path, source["kind"].asText, "must be 'PersistentVolumeClaim' when referencing the default apiGroup")
        )
      }
    }
    guard let source: Value = spec.find("dataSource"), let reference: Value = spec.find("dataSourceRef") else { return }
    if !reference["namespace"].isEmpty {
      errors.append(.invalid(path, source, "may not be specified when dataSourceRef.namespace is specified"))
    } else if ["apiGroup", "kind", "name"].contains(where: { source[$0] != reference[$0] }) {
      errors.append(.invalid(path, source, "must match dataSourceRef"))
    }
  }

  /// Validates what a PersistentVolume's `csi` has besides the fields of a pod's. As in Kubernetes, any
  /// `nodeStageSecretRef` passes.
  fileprivate mutating func validate(persistentCSI source: Value, _ path: FieldPath) {
    require(["volumeHandle"], of: source, path)
    for key in [
      "controllerPublishSecretRef", "controllerExpandSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef",
    ] {
      guard let secret: Value = source.find(key) else { continue }
      if key != "nodePublishSecretRef" { required(secret["name"], path.child(key, "name"), rule: TextRule.subdomain) }
      required(secret["namespace"], path.child(key, "namespace"), rule: TextRule.label)
    }
  }

  fileprivate mutating func volumeMode(_ mode: Value, _ path: FieldPath) {
    if !mode.isNull { supported(mode, ["Block", "Filesystem"], path) }
  }
}
