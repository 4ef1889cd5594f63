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
    Self.alignSources(&claim["spec"])
  }

  func prepareForUpdate(_ claim: inout Value, from old: Value) {
    standardPrepareForUpdate(&claim, from: old)
    Self.alignSources(&claim["spec"])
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
    if before["storageClassName"].isNull { before["storageClassName"] = new["storageClassName"] }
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
    if spec.has("csi") { validation.require(["volumeHandle"], of: spec["csi"], path.child("csi")) }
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
    for source in Self.sources(of: old) where volume["spec"][source] != old["spec"][source] {
      return [
        .forbidden(
          FieldPath("spec").child("persistentvolumesource"),
          "spec.persistentvolumesource is immutable after creation")
      ]
    }
    var errors = validate(volume)
    // What is on a volume is where it is. Where nobody had said, somebody may.
    for field in ["volumeMode", "nodeAffinity"] where volume["spec"][field] != old["spec"][field] {
      if field == "nodeAffinity", old["spec"][field].isNull { continue }
      errors.append(.invalid(FieldPath(field), volume["spec"][field], "field is immutable"))
    }
    return errors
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
  }

  fileprivate mutating func volumeMode(_ mode: Value, _ path: FieldPath) {
    if !mode.isNull { supported(mode, ["Block", "Filesystem"], path) }
  }
}
