import KubeAPI

/// The devices that a driver offers. Source: Kubernetes, "Dynamic Resource Allocation".
struct ResourceSliceStrategy: ResourceStrategy {
  let hasGeneration = true
  let answersDeletedObject = true

  func validate(_ slice: Value) -> [FieldError] {
    var validation = PodValidation()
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
    validation.validate(nodesOfSlice: spec, path)
    for (device, path) in validation.items(
      spec["devices"], path.child("devices"), limit: DeviceLimits.devices, key: "name")
    {
      validation.validate(device: device, path)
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
  /// Which nodes reach the devices, said in one way.
  fileprivate mutating func validate(nodesOfSlice spec: Value, _ path: FieldPath) {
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
    if spec["allNodes"] == false {
      errors.append(.invalid(path.child("allNodes"), false, "must be either unset or set to true"))
    }
    let given = ["nodeName", "nodeSelector", "allNodes"].filter { !spec[$0].isNull && !spec[$0].isZero }
    let rule = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required"
    if given.isEmpty { errors.append(.required(path, rule)) }
    if given.count > 1 {
      errors.append(.invalid(path, "{`\(given.joined(separator: "`, `"))`}", rule + ", but multiple fields are set"))
    }
  }

  fileprivate mutating func validate(device: Value, _ path: FieldPath) {
    check(device["name"], path.child("name"), rule: TextRule.label)
    let count = device["attributes"].members.count + device["capacity"].members.count
    guard count <= DeviceLimits.attributes else {
      let rule = "the total number of attributes and capacities must not exceed \(DeviceLimits.attributes)"
      return errors.append(.invalid(path, Value(count), rule))
    }
    for member in device["capacity"].members {
      validate(attributeName: member.key, path.child("capacity").key(member.key))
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

  /// An identifier as in C, with a driver's name and a slash in front or without.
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
