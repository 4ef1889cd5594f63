import KubeAPI
import KubeSchema

/// The devices that a driver offers. Source: Kubernetes, "Dynamic Resource Allocation".
struct ResourceSliceStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let answersDeletedObject = true

  /// `tolerationSeconds` count from a taint's `timeAdded`, so a taint that is sent again without it keeps its time.
  func fillTimes(_ slice: inout Value, from old: Value, now: Timestamp) {
    for (index, device) in slice["spec"]["devices"].elements.prefix(DeviceLimits.complexDevices).enumerated() {
      for (position, taint) in device["taints"].elements.prefix(DeviceLimits.taints).enumerated() {
        let before: Value? = old["spec"]["devices"].elements.first { $0["name"] == device["name"] }
        let known: Value? = before?["taints"].elements.first { other in
          ["key", "value", "effect"].allSatisfy { other[$0] == taint[$0] }
        }
        slice["spec"]["devices"][index]["taints"][position].setDefault(
          "timeAdded", to: known?.find("timeAdded") ?? Value(now))
      }
    }
  }

  func validate(_ slice: Value) -> [FieldError] {
    var validation = PodValidation(version: version)
    let (spec, path) = (slice["spec"], FieldPath("spec"))
    validation.errors += StorageDriver.problems(ofName: spec["driver"], path.child("driver"))
    let (pool, place) = (spec["pool"], path.child("pool"))
    validation.validate(poolName: pool["name"], place.child("name"))
    let count = pool["resourceSliceCount"].integer ?? 0
    if count <= 0 {
      validation.errors.append(
        .invalid(place.child("resourceSliceCount"), .integer(count), "must be greater than zero"))
    }
    if pool["generation"].integer ?? 0 < 0 {
      validation.errors.append(
        .invalid(place.child("generation"), pool["generation"], "must be greater than or equal to zero"))
    }
    validation.validate(nodesOf: spec, or: ["perDeviceNodeSelection"], path)
    validation.validate(
      counterSets: spec["sharedCounters"], key: "name", limit: DeviceLimits.counterSets, path.child("sharedCounters"))
    if spec.has("sharedCounters"), spec.has("devices") {
      validation.errors.append(.invalid(path, "", "only one of `sharedCounters` or `devices` is allowed"))
    }
    let isComplex: Bool = spec["devices"].elements.contains { $0.has("taints") || $0.has("consumesCounters") }
    let limit: Int = isComplex ? DeviceLimits.complexDevices : DeviceLimits.devices
    for (device, path) in validation.items(spec["devices"], path.child("devices"), limit: limit, key: "name") {
      validation.validate(device: device, path)
      if spec["perDeviceNodeSelection"] == true {
        validation.validate(nodesOf: device, path)
      } else if PodValidation.nodeFields.contains(where: device.has) {
        let rule: String = "can only be set if `perDeviceNodeSelection` is set to true in the ResourceSlice spec"
        validation.errors.append(.invalid(path, .null, "`nodeName`, `nodeSelector` and `allNodes` \(rule)"))
      }
    }
    return validation.errors.all
  }

  func validateUpdate(_ slice: Value, from old: Value) -> [FieldError] {
    let (spec, before, path) = (slice["spec"], old["spec"], FieldPath("spec"))
    var errors = validate(slice)
    errors += SelectorValidation.validateImmutable(
      spec["pool"]["name"], before["pool"]["name"], path.child("pool", "name"))
    for key in ["driver", "nodeName"] {
      errors += SelectorValidation.validateImmutable(spec[key], before[key], path.child(key))
    }
    return errors
  }
}

extension PodValidation {
  static let deviceEffects: [String] = ["NoExecute", "NoSchedule", "None"]
  fileprivate static let nodeFields: [String] = ["nodeName", "nodeSelector", "allNodes"]

  /// Validates the node selection of a slice or of one device: exactly one of the selection fields must be set.
  fileprivate mutating func validate(nodesOf spec: Value, or flags: [String] = [], _ path: FieldPath) {
    if spec["nodeName"] == "" {
      errors.append(.invalid(path.child("nodeName"), "", "must be either unset or set to a non-empty string"))
    }
    named(spec["nodeName"], path.child("nodeName"), rule: TextRule.subdomain)
    if !spec["nodeSelector"].isNull {
      validate(nodeSelector: spec["nodeSelector"], path.child("nodeSelector"))
      let terms = spec["nodeSelector"]["nodeSelectorTerms"]
      if terms.elements.count != 1 {
        errors.append(
          .invalid(path.child("nodeSelector", "nodeSelectorTerms"), terms, "must have exactly one node selector term"))
      }
    }
    let fields: [String] = Self.nodeFields + flags
    for flag in fields where spec[flag] == false {
      errors.append(.invalid(path.child(flag), false, "must be either unset or set to true"))
    }
    let given = fields.filter { !spec[$0].isNull && !spec[$0].isZero }
    let rule = "exactly one of `\(fields.joined(separator: "`, `"))` is required"
    if given.isEmpty { errors.append(.required(path, rule)) }
    if given.count > 1 {
      errors.append(.invalid(path, "{`\(given.joined(separator: "`, `"))`}", rule + ", but multiple fields are set"))
    }
  }

  mutating func validate(deviceTaint taint: Value, _ path: FieldPath) {
    check(taint["key"], path.child("key"), rule: Names.qualifiedNameProblems)
    named(taint["value"], path.child("value"), rule: Names.labelValueProblems)
    supported(taint["effect"], Self.deviceEffects, path.child("effect"), isRequired: true)
  }

  fileprivate mutating func validate(device: Value, _ path: FieldPath) {
    check(device["name"], path.child("name"), rule: TextRule.label)
    for (taint, path) in items(device["taints"], path.child("taints"), limit: DeviceLimits.taints) {
      validate(deviceTaint: taint, path)
    }
    validate(
      counterSets: device["consumesCounters"], key: "counterSet", limit: DeviceLimits.consumedCounterSets,
      path.child("consumesCounters"))
    validate(bindingConditionsOf: device, path)
    let count = device["attributes"].members.count + device["capacity"].members.count
    guard count <= DeviceLimits.attributes else {
      let rule = "the total number of attributes and capacities must not exceed \(DeviceLimits.attributes)"
      return errors.append(.invalid(path, Value(count), rule))
    }
    for member in device["capacity"].members {
      validate(attributeName: member.key, path.child("capacity").key(member.key))
      guard let policy: Value = member.value.find("requestPolicy") else { continue }
      let path: FieldPath = path.child("capacity").key(member.key).child("requestPolicy")
      if device["allowMultipleAllocations"] != true {
        errors.append(.forbidden(path, "allowMultipleAllocations must be true"))
      }
      validate(requestPolicy: policy, of: member.value["value"].quantity ?? .zero, path)
    }
    for member in device["attributes"].members {
      let (attribute, path) = (member.value, path.child("attributes").key(member.key))
      validate(attributeName: member.key, path)
      let rule = "exactly one value must be specified"
      if attribute.isEmpty { errors.append(.required(path, rule)) }
      if attribute.members.count > 1 { errors.append(.invalid(path, attribute, rule)) }
      for key in ["string", "version"] where attribute[key].string?.utf8.count ?? 0 > DeviceLimits.attributeBytes {
        errors.append(.tooLong(path.child(key), limit: DeviceLimits.attributeBytes))
      }
      optional(attribute["version"], path.child("version")) {
        Self.isSemanticVersion($0) ? [] : ["must be a string compatible with semver.org spec 2.0.0"]
      }
    }
  }

  /// - Parameter device: in a slice, or in an allocation.
  mutating func validate(bindingConditionsOf device: Value, _ path: FieldPath) {
    let (success, failure): (String, String) = ("bindingConditions", "bindingFailureConditions")
    for (list, other) in [(success, failure), (failure, success)] where device.has(list) {
      if !device.has(other) {
        errors.append(.invalid(path.child(other), .null, "\(other) are required to use \(list)"))
      }
      distinct(device[list], path.child(list))
      for (condition, path) in items(device[list], path.child(list), limit: DeviceLimits.bindingConditions) {
        check(condition, path, rule: Names.qualifiedNameProblems)
        if list == failure, device[success].elements.contains(condition) {
          errors.append(.invalid(path, condition, "\(failure) must not overlap with \(success)"))
        }
      }
    }
  }

  /// Source: Semantic Versioning 2.0.0.
  private static func isSemanticVersion(_ text: String) -> Bool {
    func parts(_ text: Substring, _ separator: Character, most: Int = .max) -> [Substring] {
      text.split(separator: separator, maxSplits: most, omittingEmptySubsequences: false)
    }
    func isWord(_ part: Substring) -> Bool {
      !part.isEmpty && part.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
    }
    func isDigits(_ part: Substring) -> Bool { part.allSatisfy(\.isNumber) }
    func isPlain(_ part: Substring) -> Bool { isWord(part) && !(isDigits(part) && part.count > 1 && part.first == "0") }
    let build = parts(text[...], "+", most: 1)
    let release = parts(build[0], "-", most: 1)
    let numbers = parts(release[0], ".")
    return numbers.count == 3 && numbers.allSatisfy(isDigits)
      && release.allSatisfy { parts($0, ".").allSatisfy(isPlain) }
      && build.dropFirst().allSatisfy { parts($0, ".").allSatisfy(isWord) }
  }

  /// Subdomains with slashes between them.
  mutating func validate(poolName name: Value, _ path: FieldPath) {
    guard let text = name.string, !text.isEmpty else { return errors.append(.required(path)) }
    guard text.utf8.count <= Names.subdomainLength else {
      return errors.append(.tooLong(path, limit: Names.subdomainLength))
    }
    for part in text.split(separator: "/", omittingEmptySubsequences: false) {
      check(.string(String(part)), path, rule: TextRule.subdomain)
    }
  }

  /// Validates an attribute name: a C identifier, optionally prefixed by a driver name and a slash.
  mutating func validate(attributeName name: String, _ path: FieldPath) {
    if name.isEmpty { return errors.append(.required(path, "name required")) }
    let parts = name.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    // Kubernetes lets names with more slashes pass.
    guard parts.count <= 2, let identifier = parts.last else { return }
    if parts.count == 2 {
      errors +=
        parts[0].isEmpty
        ? [.required(path, "the domain must not be empty")] : StorageDriver.problems(ofName: .string(parts[0]), path)
    }
    if identifier.isEmpty { return errors.append(.required(path, "the name must not be empty")) }
    if identifier.utf8.count > DeviceLimits.identifierBytes {
      errors.append(.tooLong(path, limit: DeviceLimits.identifierBytes))
    }
    check(.string(identifier), path, rule: Names.identifierProblems)
  }
}
