import KubeAPI
import KubeSchema

// Who makes, attaches and mounts volumes, as these programs say it of themselves. Source: Kubernetes, "Storage", API
// reference of storage.k8s.io/v1; "Container Storage Interface".

enum StorageDriver {
  /// The greatest length of a driver's name.
  private static let nameLength = 63

  static func problems(ofName name: Value, _ path: FieldPath) -> [FieldError] {
    let text = name.string ?? ""
    var errors: [FieldError] = text.isEmpty ? [.required(path)] : []
    if text.utf8.count > nameLength { errors.append(.tooLong(path, limit: nameLength)) }
    return errors + Names.subdomainProblems(text.lowercased()).map { .invalid(path, name.asText, $0) }
  }
}

/// Settings that a driver can give a volume that exists. Source: Kubernetes, "Volume Attributes Classes".
struct VolumeAttributesClassStrategy: ResourceStrategy {
  let answersDeletedObject = true

  func validate(_ object: Value) -> [FieldError] {
    var validation = PodValidation()
    validation.validate(provisioner: object["driverName"], FieldPath("driverName"))
    validation.validate(driverParameters: object["parameters"])
    if object["parameters"].isEmpty {
      validation.errors.append(.required(FieldPath("parameters"), "must contain at least one key/value pair"))
    }
    return validation.errors.all
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    ["driverName", "parameters"].filter { object[$0] != old[$0] }.map {
      .forbidden(FieldPath($0), "updates to \($0) are forbidden.")
    }
  }
}

extension PodValidation {
  private static let parameterLimit = 512
  private static let parameterBytes = 256 * 1024

  mutating func validate(provisioner name: Value, _ path: FieldPath) {
    required(Value(name.string?.lowercased()), path, rule: Names.qualifiedNameProblems)
  }

  /// The `parameters` of a class, which only its driver reads.
  mutating func validate(driverParameters parameters: Value) {
    let (members, path) = (parameters.members, FieldPath("parameters"))
    if members.count > Self.parameterLimit { return errors.append(.tooLong(path, limit: Self.parameterLimit)) }
    if parameters.has("") { errors.append(.invalid(path, "", "field can not be empty.")) }
    let size = members.reduce(0) { $0 + $1.key.utf8.count + ($1.value.string?.utf8.count ?? 0) }
    if size > Self.parameterBytes { errors.append(.tooLong(path, limit: Self.parameterBytes)) }
  }
}

/// What a driver can, and what it wants to be told.
struct CSIDriverStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let allowsUnconditionalUpdate = false
  let answersDeletedObject = true

  private static let groupPolicies = ["File", "None", "ReadWriteOnceWithFSType"]
  private static let lifecycles = ["Persistent", "Ephemeral"]
  /// How long a token for the driver lasts, in seconds.
  private static let tokenSeconds: ClosedRange<Int64> = 600...1 << 32

  func applyDefaults(_ driver: inout Value) {
    if version.has(.volumeLimitScaling) { driver["spec"].setDefault("preventPodSchedulingIfMissing", to: false) }
  }

  /// Its generations begin with the first change.
  func prepareForCreate(_ driver: inout Value) {}

  func validate(_ driver: Value) -> [FieldError] {
    let (spec, path) = (driver["spec"], FieldPath("spec"))
    var errors = FieldErrors()
    if let policy = spec["fsGroupPolicy"].string, !Self.groupPolicies.contains(policy) {
      errors.append(.notSupported(path.child("fsGroupPolicy"), .string(policy), Self.groupPolicies))
    }
    for mode in spec["volumeLifecycleModes"].elements
    where !Self.lifecycles.contains(mode.string ?? "") {
      errors.append(.notSupported(path.child("volumeLifecycleModes"), mode, Self.lifecycles, keepsOrder: true))
    }
    let (period, inSecrets): (String, String) = ("nodeAllocatableUpdatePeriodSeconds", "serviceAccountTokenInSecrets")
    if let seconds: Int64 = spec[period].integer, seconds < 10 {
      errors.append(.invalid(path.child(period), spec[period], "must be greater than or equal to 10 seconds"))
    }
    if spec.has(inSecrets), spec["tokenRequests"].isEmpty {
      errors.append(
        .invalid(path.child(inSecrets), spec[inSecrets], "\(inSecrets) is set but no tokenRequests are specified"))
    }
    return errors.all + problems(ofTokens: spec["tokenRequests"], path.child("tokenRequests"))
  }

  private func problems(ofTokens requests: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    var audiences: Set<String> = []
    for (index, request) in requests.elements.enumerated() {
      let (path, audience) = (path.index(index), request["audience"].string ?? "")
      guard audiences.insert(audience).inserted else {
        errors.append(.duplicate(path.child("audience"), .string(audience)))
        continue
      }
      guard let seconds = request["expirationSeconds"].integer, !Self.tokenSeconds.contains(seconds)
      else { continue }
      let isShort = seconds < Self.tokenSeconds.lowerBound
      errors.append(
        .invalid(
          path.child("expirationSeconds"), .integer(seconds),
          "may not specify a duration "
            + (isShort ? "less than 10 minutes" : "larger than 2^32 seconds")))
    }
    return errors.all
  }

  func validateUpdate(_ driver: Value, from old: Value) -> [FieldError] {
    // The first of them has another name in Kubernetes' messages than in its schema.
    let fixed = [
      ("attachRequired", "attachedRequired"), ("volumeLifecycleModes", "volumeLifecycleModes"),
    ]
    let errors: [FieldError] = fixed.filter { driver["spec"][$0.0] != old["spec"][$0.0] }.map {
      .invalid(FieldPath("spec").child($0.1), driver["spec"][$0.0], "field is immutable")
    }
    return validate(driver) + errors
  }
}

/// The drivers of a node, by the node's name.
struct CSINodeStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let allowsUnconditionalUpdate = false
  let answersDeletedObject = true

  /// The greatest length of what a driver calls a node.
  private static let identifierLength = 256

  func validate(_ node: Value) -> [FieldError] {
    var errors = FieldErrors()
    var names: Set<String> = []
    for (index, driver) in node["spec"]["drivers"].elements.enumerated() {
      let path = FieldPath("spec").child("drivers").index(index)
      errors += StorageDriver.problems(ofName: driver["name"], path.child("name"))
      let identifier = driver["nodeID"].string ?? ""
      if identifier.isEmpty { errors.append(.required(path.child("nodeID"))) }
      if identifier.utf8.count > Self.identifierLength {
        errors.append(
          .invalid(
            path.child("nodeID"), .string(identifier),
            "must be \(Self.identifierLength) characters or less"))
      }
      var validation = PodValidation()
      validation.notNegative(
        driver["allocatable"]["count"], path.child("allocatable").child("count"))
      errors += validation.errors.all
      if !names.insert(driver["name"].string ?? "").inserted {
        errors.append(.duplicate(path.child("name"), driver["name"]))
      }
      errors += problems(ofTopology: driver["topologyKeys"].strings, path)
    }
    return errors.all
  }

  private func problems(ofTopology keys: [String], _ path: FieldPath) -> [FieldError] {
    var seen: Set<String> = []
    return keys.flatMapErrors { key -> [FieldError] in
      if key.isEmpty { return [.required(path)] }
      let repetition: [FieldError] =
        seen.insert(key).inserted ? [] : [.duplicate(path, .string(key))]
      return repetition + Names.qualifiedNameProblems(key).map { .invalid(path, .string(key), $0) }
    }
  }

  /// A driver's entry is replaced by taking it out and putting another one in.
  func validateUpdate(_ node: Value, from old: Value) -> [FieldError] {
    func fixedPart(_ driver: Value) -> Value {
      var rest: Value = driver
      if version.has(.mutableCSINodeAllocatableCount) { rest.remove("allocatable") }
      return rest
    }
    let before = old["spec"]["drivers"].elements
    let changed = node["spec"]["drivers"].elements.filter { driver in
      before.contains { $0["name"] == driver["name"] && fixedPart($0) != fixedPart(driver) }
    }
    return validate(node)
      + changed.mapErrors { .invalid(FieldPath("spec").child("drivers"), $0, "field is immutable") }
  }
}

/// How much a driver can still give of a class, where nodes have certain labels.
struct CSIStorageCapacityStrategy: ResourceStrategy {
  let allowsUnconditionalUpdate = false

  func validate(_ capacity: Value) -> [FieldError] {
    let name = capacity["storageClassName"]
    var errors = SelectorValidation.validate(capacity["nodeTopology"], FieldPath("nodeTopology"))
    errors += Names.subdomainProblems(name.string ?? "").map {
      .invalid(FieldPath("storageClassName"), .string(name.string ?? ""), $0)
    }
    if let amount = capacity["capacity"].quantity, amount.isNegative {
      errors.append(
        .invalid(
          FieldPath("capacity"), .string(amount.description), "must be greater than or equal to 0"))
    }
    return errors
  }

  func validateUpdate(_ capacity: Value, from old: Value) -> [FieldError] {
    validate(capacity)
      + ["nodeTopology", "storageClassName"].flatMap {
        SelectorValidation.validateImmutable(capacity[$0], old[$0], FieldPath($0))
      }
  }
}

/// That a volume is to be attached to a node, and whether it is.
struct VolumeAttachmentStrategy: ResourceStrategy {
  let hasStatus = true
  let allowsUnconditionalUpdate = false
  let answersDeletedObject = true
  var metadataFixedInStatus: [String] { Self.ownMetadata }

  /// Of what a driver reports: all its keys and values, and the message of an error.
  private static let metadataSize = 256 * 1024
  private static let messageLength = 1024

  func validate(_ attachment: Value) -> [FieldError] {
    let (spec, path) = (attachment["spec"], FieldPath("spec"))
    var errors = StorageDriver.problems(ofName: spec["attacher"], path.child("attacher"))
    let (source, sourcePath) = (spec["source"], path.child("source"))
    let rule = "must specify exactly one of inlineVolumeSpec and persistentVolumeName"
    switch (source["inlineVolumeSpec"].isNull, source["persistentVolumeName"].string) {
    case (true, nil): errors.append(.required(sourcePath, rule))
    case (false, _?): errors.append(.forbidden(sourcePath, rule))
    case (true, let name?):
      let path = sourcePath.child("persistentVolumeName")
      if name.isEmpty {
        errors.append(.required(path, "must specify non empty persistentVolumeName"))
      }
      errors += Names.subdomainProblems(name).map { .invalid(path, .string(name), $0) }
    case (false, nil): break
    }
    let node = spec["nodeName"].string ?? ""
    errors += Names.subdomainProblems(node).map {
      .invalid(path.child("nodeName"), .string(node), $0)
    }
    return errors
  }

  func validateUpdate(_ attachment: Value, from old: Value) -> [FieldError] {
    let errors = validate(attachment)
    if attachment["spec"] == old["spec"] { return errors }
    return errors + [.invalid(FieldPath("spec"), attachment["spec"], "field is immutable")]
  }

  func validateStatusUpdate(_ attachment: Value, from old: Value) -> [FieldError] {
    let (status, path) = (attachment["status"], FieldPath("status"))
    var errors: [FieldError] = []
    let size = status["attachmentMetadata"].members.reduce(0) {
      $0 + $1.key.utf8.count + ($1.value.string?.utf8.count ?? 0)
    }
    if size > Self.metadataSize {
      errors.append(.tooLong(path.child("attachmentMetadata"), limit: Self.metadataSize))
    }
    for field in ["attachError", "detachError"]
    where status[field]["message"].string?.utf8.count ?? 0 > Self.messageLength {
      errors.append(.tooLong(path.child(field).child("message"), limit: Self.messageLength))
    }
    for field in ["attachError", "detachError"] {
      var validation: PodValidation = PodValidation()
      validation.identifier(status[field]["errorCode"], path.child(field, "errorCode"))
      errors += validation.errors.all
    }
    return errors
  }
}
