import KubeAPI
import KubeSchema

// Deployments, ReplicaSets (and what was before them), DaemonSets and StatefulSets: a template, a selector and a number.

enum Workload {
  static func validate(_ object: Value, kind: String, at version: KubernetesVersion) -> PodValidation {
    let spec = object["spec"]
    let path = FieldPath("spec")
    var validation = PodValidation(version: version)
    for key in ["replicas", "minReadySeconds", "revisionHistoryLimit"] {
      validation.notNegative(spec[key], path.child(key))
    }
    validation.errors += SelectorValidation.validate(spec, path, kind: kind)
    validation.validate(template: spec["template"], path.child("template"))
    let podPath = path.child("template", "spec")
    let policy = spec["template"]["spec"]["restartPolicy"]
    if !policy.isEmpty, policy != "Always" {
      validation.errors.append(
        .notSupported(podPath.child("restartPolicy"), policy, ["Always"]))
    }
    if !spec["template"]["spec"]["activeDeadlineSeconds"].isNull {
      validation.errors.append(
        .forbidden(
          podPath.child("activeDeadlineSeconds"),
          "activeDeadlineSeconds in ReplicaSet is not Supported"))
    }
    return validation
  }

  static func validateSelector(_ object: Value, _ old: Value) -> [FieldError] {
    SelectorValidation.validateImmutable(
      object["spec"]["selector"], old["spec"]["selector"], FieldPath("spec").child("selector"))
  }

  /// A number, or a percentage in a string, that isn't negative.
  static func amountProblems(_ value: Value, _ path: FieldPath) -> [FieldError] {
    switch value {
    case .null: return []
    case .integer(let number):
      return number < 0
        ? [.invalid(path, value, "must be greater than or equal to 0")] : []
    case .string(let text):
      return percentage(text) == nil
        ? [
          .invalid(
            path, value,
            "a valid percent string must be a numeric string followed by an ending '%' (e.g. "
              + "'1%',  or '93%', regex used for validation is '[0-9]+%')")
        ] : []
    default: return [.invalid(path, value, "must be an integer or percentage (e.g '5%%')")]
    }
  }

  static func percentage(_ text: String) -> Int? {
    guard text.hasSuffix("%"), text.utf8.dropLast().allSatisfy({ $0 >= 0x30 && $0 <= 0x39 }) else {
      return nil
    }
    return Int(text.dropLast())
  }

  static func isZero(_ value: Value) -> Bool {
    switch value {
    case .integer(let number): number == 0
    case .string(let text): percentage(text) == 0
    default: value.isNull
    }
  }

  static func isAboveAll(_ value: Value) -> Bool {
    (value.string.flatMap(percentage) ?? 0) > 100
  }
}

struct DeploymentStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true
  let metadataFixedInStatus = ["labels"]

  /// Annotations are part of what is rolled out: a change of them is a new generation, too.
  func changesGeneration(_ object: Value, from old: Value) -> Bool {
    object["spec"] != old["spec"]
      || object["metadata"]["annotations"] != old["metadata"]["annotations"]
  }

  func validate(_ deployment: Value) -> [FieldError] {
    var validation = Workload.validate(deployment, kind: "deployment", at: version)
    let spec = deployment["spec"]
    let path = FieldPath("spec")
    validation.errors += validateStrategy(spec["strategy"], path.child("strategy"))
    validation.notNegative(spec["progressDeadlineSeconds"], path.child("progressDeadlineSeconds"))
    if let deadline = spec["progressDeadlineSeconds"].integer,
      deadline <= spec["minReadySeconds"].integer ?? 0
    {
      validation.errors.append(
        .invalid(
          path.child("progressDeadlineSeconds"), .integer(deadline),
          "must be greater than minReadySeconds"))
    }
    return validation.errors.all
  }

  private func validateStrategy(_ strategy: Value, _ path: FieldPath) -> [FieldError] {
    let rolling = strategy["rollingUpdate"]
    switch strategy["type"].string {
    case "Recreate":
      return rolling.isNull
        ? []
        : [
          .forbidden(
            path.child("rollingUpdate"),
            "may not be specified when strategy `type` is 'Recreate'")
        ]
    case "RollingUpdate":
      let path = path.child("rollingUpdate")
      let unavailable = rolling["maxUnavailable"]
      let surge = rolling["maxSurge"]
      var errors = Workload.amountProblems(unavailable, path.child("maxUnavailable"))
      errors += Workload.amountProblems(surge, path.child("maxSurge"))
      if Workload.isZero(unavailable), Workload.isZero(surge) {
        errors.append(
          .invalid(
            path.child("maxUnavailable"), unavailable, "may not be 0 when `maxSurge` is 0"))
      }
      if Workload.isAboveAll(unavailable) {
        errors.append(
          .invalid(path.child("maxUnavailable"), unavailable, "must not be greater than 100%"))
      }
      return errors
    default:
      return [
        .notSupported(path, .string(strategy["type"].string ?? ""), ["Recreate", "RollingUpdate"])
      ]
    }
  }

  func validateUpdate(_ deployment: Value, from old: Value) -> [FieldError] {
    validate(deployment) + Workload.validateSelector(deployment, old)
  }

  func validateStatusUpdate(_ deployment: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(workload: deployment, from: old)
  }
}

struct ReplicaSetStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true

  func validate(_ object: Value) -> [FieldError] {
    Workload.validate(object, kind: "deployment", at: version).errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    validate(object) + Workload.validateSelector(object, old)
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(workload: object, from: old)
  }
}

/// As a ReplicaSet, but its selector is a map of labels, and those of the template where it isn't given.
struct ReplicationControllerStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true

  func applyDefaults(_ object: inout Value) {
    let labels = object["spec"]["template"]["metadata"]["labels"]
    guard !labels.isEmpty else { return }
    if object["spec"]["selector"].isEmpty { object["spec"]["selector"] = labels }
    if object["metadata"]["labels"].isEmpty { object["metadata"]["labels"] = labels }
  }

  func validate(_ object: Value) -> [FieldError] {
    let spec = object["spec"]
    let path = FieldPath("spec")
    var validation = PodValidation(version: version)
    for key in ["replicas", "minReadySeconds"] {
      validation.notNegative(spec[key], path.child(key))
    }
    let labels = spec["template"]["metadata"]["labels"]
    if spec["selector"].isEmpty { validation.errors.append(.required(path.child("selector"))) }
    if spec["template"].isNull { return validation.errors.all + [.required(path.child("template"))] }
    if !spec["selector"].isEmpty, !LabelSelector(labels: spec["selector"]).matches(labels) {
      validation.errors.append(
        .invalid(
          path.child("template", "metadata", "labels"), labels.sortedByKey,
          "`selector` does not match template `labels`"))
    }
    validation.validate(template: spec["template"], path.child("template"))
    let policy = spec["template"]["spec"]["restartPolicy"]
    if !policy.isEmpty, policy != "Always" {
      validation.errors.append(
        .notSupported(path.child("template", "spec", "restartPolicy"), policy, ["Always"]))
    }
    if spec["template"]["spec"].has("activeDeadlineSeconds") {
      validation.errors.append(
        .forbidden(
          path.child("template", "spec", "activeDeadlineSeconds"),
          "activeDeadlineSeconds in ReplicationController is not Supported"))
    }
    return validation.errors.all
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(workload: object, from: old)
  }
}

struct DaemonSetStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true

  /// Counts the changes of the template. kube-controller-manager labels pods with it.
  private static let templateGeneration = "deprecated.daemonset.template.generation"

  private static func templateGeneration(of object: Value) -> Int64? {
    object["metadata"]["annotations"][templateGeneration].string.flatMap { Int64($0) }
  }

  func prepareForCreate(_ object: inout Value) {
    standardPrepareForCreate(&object)
    let generation = max(Self.templateGeneration(of: object) ?? 1, 1)
    object["metadata"]["annotations"][Self.templateGeneration] = Value(String(generation))
  }

  func prepareForUpdate(_ object: inout Value, from old: Value) {
    standardPrepareForUpdate(&object, from: old)
    guard let known = Self.templateGeneration(of: old) else { return }
    let generation = object["spec"]["template"] == old["spec"]["template"] ? known : known &+ 1
    object["metadata"]["annotations"][Self.templateGeneration] = Value(String(generation))
  }

  func validate(_ object: Value) -> [FieldError] {
    Workload.validate(object, kind: "daemonset", at: version).errors.all
      + strategyProblems(object["spec"]["updateStrategy"], FieldPath("spec").child("updateStrategy"))
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(workload: object, from: old)
  }

  /// An update makes room either by what is missing or by what is too many, not by both.
  private func strategyProblems(_ strategy: Value, _ path: FieldPath) -> [FieldError] {
    if strategy["type"] == "OnDelete" { return [] }
    guard strategy["type"] == "RollingUpdate" else {
      return [
        .notSupported(path, .string(strategy["type"].string ?? ""), ["RollingUpdate", "OnDelete"], keepsOrder: true)
      ]
    }
    let path = path.child("rollingUpdate")
    let rolling = strategy["rollingUpdate"]
    if rolling.isNull { return [.required(path)] }
    let keys = ["maxUnavailable", "maxSurge"]
    var errors = FieldErrors(keys.flatMap { Workload.amountProblems(rolling[$0], path.child($0)) })
    for key in keys where Workload.isAboveAll(rolling[key]) {
      errors.append(.invalid(path.child(key), rolling[key], "must not be greater than 100%"))
    }
    switch (Workload.isZero(rolling["maxUnavailable"]), Workload.isZero(rolling["maxSurge"])) {
    case (false, false):
      errors.append(
        .invalid(path.child("maxSurge"), rolling["maxSurge"], "may not be set when maxUnavailable is non-zero"))
    case (true, true):
      errors.append(.required(path.child("maxUnavailable"), "cannot be 0 when maxSurge is 0"))
    default: break
    }
    return errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    validate(object) + Workload.validateSelector(object, old)
  }
}

struct StatefulSetStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true

  /// What may change in a StatefulSet that exists.
  private static let mutable = [
    "replicas", "ordinals", "template", "updateStrategy", "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds", "revisionHistoryLimit",
  ]

  /// The name becomes part of each pod's hostname.
  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { Names.labelProblems(name, isPrefix: isPrefix) }

  func applyDefaults(_ object: inout Value) {
    let strategy: Value = object["spec"]["updateStrategy"]
    if version.has(.maxUnavailableStatefulSet), strategy["type"] == "RollingUpdate", strategy.has("rollingUpdate") {
      object["spec"]["updateStrategy"]["rollingUpdate"].setDefault("maxUnavailable", to: 1)
    }
    for index in object["spec"]["volumeClaimTemplates"].elements.indices {
      var claim = object["spec"]["volumeClaimTemplates"][index]
      claim["apiVersion"] = "v1"
      claim["kind"] = "PersistentVolumeClaim"
      if claim["status"]["phase"].isEmpty { claim["status"]["phase"] = "Pending" }
      object["spec"]["volumeClaimTemplates"][index] = claim
    }
  }

  func validate(_ object: Value) -> [FieldError] {
    // Its pods have a volume for each template of a claim.
    var whole = object
    for claim in object["spec"]["volumeClaimTemplates"].elements {
      let name = claim["metadata"]["name"]
      let isOwn = whole["spec"]["template"]["spec"]["volumes"].elements.contains { $0["name"] == name }
      if !isOwn {
        whole["spec"]["template"]["spec"]["volumes"].append(["name": name, "emptyDir": [:]])
      }
    }
    var validation = Workload.validate(whole, kind: "statefulset", at: version)
    let path = FieldPath("spec")
    let spec = object["spec"]
    let management = spec["podManagementPolicy"]
    if management.isEmpty {
      validation.errors.append(.required(path.child("podManagementPolicy")))
    } else if !["OrderedReady", "Parallel"].contains(management.string) {
      validation.errors.append(
        .invalid(path.child("podManagementPolicy"), management, "must be 'OrderedReady' or 'Parallel'"))
    }
    validation.errors += strategyProblems(spec["updateStrategy"], path.child("updateStrategy"))
    for when in ["whenDeleted", "whenScaled"] {
      let policy = spec["persistentVolumeClaimRetentionPolicy"][when]
      if policy.isNull { continue }
      validation.supported(
        policy, ["Delete", "Retain"], path.child("persistentVolumeClaimRetentionPolicy", when))
    }
    validation.named(spec["serviceName"], path.child("serviceName"), rule: TextRule.label)
    for (claim, path) in validation.items(spec["volumeClaimTemplates"], path.child("volumeClaimTemplates")) {
      validation.validate(volumeClaim: claim["spec"], path.child("spec"))
    }
    validation.notNegative(spec["ordinals"]["start"], path.child("ordinals", "start"))
    return validation.errors.all
  }

  private func strategyProblems(_ strategy: Value, _ path: FieldPath) -> [FieldError] {
    let rolling = strategy["rollingUpdate"]
    let type = strategy["type"].string ?? ""
    let rollingPath = path.child("rollingUpdate")
    switch type {
    case "": return [.required(path)]
    case "OnDelete" where rolling.isNull: return []
    case "OnDelete": return [.invalid(rollingPath, rolling, "only allowed for updateStrategy 'RollingUpdate'")]
    case "RollingUpdate":
      var validation = PodValidation()
      validation.notNegative(rolling["partition"], rollingPath.child("partition"))
      let unavailable = rolling["maxUnavailable"]
      if unavailable.isNull { return validation.errors.all }
      let path = rollingPath.child("maxUnavailable")
      validation.errors += Workload.amountProblems(unavailable, path)
      if Workload.isZero(unavailable) { validation.errors.append(.invalid(path, unavailable, "cannot be 0")) }
      if Workload.isAboveAll(unavailable) {
        validation.errors.append(.invalid(path, unavailable, "must not be greater than 100%"))
      }
      return validation.errors.all
    default: return [.invalid(path, strategy, "must be 'RollingUpdate' or 'OnDelete'")]
    }
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    StatusCounts.validate(workload: object, from: old)
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    var fixed = object["spec"]
    for key in StatefulSetStrategy.mutable { fixed[key] = old["spec"][key] }
    if fixed == old["spec"] { return validate(object) }
    return validate(object) + [
      .forbidden(
        FieldPath("spec"),
        "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', "
          + "'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and "
          + "'minReadySeconds' are forbidden")
    ]
  }
}

/// A version of a DaemonSet's or StatefulSet's template.
struct ControllerRevisionStrategy: ResourceStrategy {
  func validate(_ object: Value) -> [FieldError] {
    var validation = PodValidation()
    validation.notNegative(object["revision"], FieldPath("revision"))
    if object["data"].isNull { validation.errors.append(.required(FieldPath("data"), "data is mandatory")) }
    return validation.errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    validate(object)
      + (object["data"] == old["data"]
        ? [] : [.invalid(FieldPath("data"), object["data"], "field is immutable")])
  }
}

/// A template by itself, for whoever makes pods of it.
struct PodTemplateStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let answersDeletedObject = true

  func changesGeneration(_ object: Value, from old: Value) -> Bool {
    object["template"] != old["template"]
  }

  func validate(_ object: Value) -> [FieldError] {
    var validation = PodValidation(version: version)
    validation.validate(template: object["template"], FieldPath("template"))
    return validation.errors.all
  }
}
