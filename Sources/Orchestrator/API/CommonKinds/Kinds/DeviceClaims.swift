import KubeAPI
import KubeCEL
import KubeSchema

// Requests for devices, and the classes that they name. Source: Kubernetes, "Dynamic Resource Allocation", and the API
// reference of resource.k8s.io/v1.

/// The bounds that the API reference states.
enum DeviceLimits {
  /// Requests, selectors, constraints, configurations and results of one claim.
  static let entries = 32
  static let subrequests = 8
  static let consumers = 256
  static let devices = 128
  /// Attributes and capacities of one device together.
  static let attributes = 32
  static let attributeBytes = 64
  static let identifierBytes = 32
  /// Maximum size of an expression, and of a driver's parameters.
  static let textBytes = 10 * 1024
  /// Maximum devices in a slice in which any device has taints or consumes counters.
  static let complexDevices: Int = 64
  static let taints: Int = 16
  static let bindingConditions: Int = 4
  static let validValues: Int = 10
  /// Counter sets of a slice and of a device, and the counters in one.
  static let counterSets: Int = 8
  static let consumedCounterSets: Int = 2
  static let counters: Int = 32
  /// Maximum conditions and IP addresses in one device's status.
  static let conditions: Int = 8
  static let addresses: Int = 16
  static let interfaceBytes: Int = 256
  static let hardwareAddressBytes: Int = 128
  static let healthMessageBytes: Int = 1024
}

struct DeviceClassStrategy: ResourceStrategy {
  let hasGeneration = true
  let answersDeletedObject = true

  func validate(_ object: Value) -> [FieldError] {
    var validation = PodValidation()
    let path = FieldPath("spec")
    validation.validate(deviceSelectors: object["spec"]["selectors"], path.child("selectors"))
    validation.validate(deviceConfigurations: object["spec"]["config"], path.child("config"))
    validation.optional(object["spec"]["extendedResourceName"], path.child("extendedResourceName")) { name in
      let isExtended: Bool = name.contains("/") && !name.contains("kubernetes.io/") && !name.hasPrefix("requests.")
      // A quota names the resource with this prefix.
      return isExtended && Names.qualifiedNameProblems("requests.\(name)").isEmpty
        ? [] : ["must be a valid extended resource name"]
    }
    return validation.errors.all
  }
}

struct ResourceClaimTemplateStrategy: ResourceStrategy {
  let answersDeletedObject = true

  func validate(_ template: Value) -> [FieldError] {
    var validation = PodValidation()
    let (spec, path) = (template["spec"], FieldPath("spec"))
    validation.validate(claimTemplateMetadata: spec["metadata"], path.child("metadata"))
    validation.validate(deviceClaim: spec["spec"]["devices"], path.child("spec", "devices"))
    return validation.errors.all
  }

  func validateUpdate(_ template: Value, from old: Value) -> [FieldError] {
    SelectorValidation.validateImmutable(template["spec"], old["spec"], FieldPath("spec"))
  }
}

struct ResourceClaimStrategy: ResourceStrategy {
  let hasStatus = true
  let answersDeletedObject = true
  var metadataFixedInStatus: [String] { Self.ownMetadata }

  func validate(_ claim: Value) -> [FieldError] {
    var validation = PodValidation()
    validation.validate(deviceClaim: claim["spec"]["devices"], FieldPath("spec.devices"))
    return validation.errors.all
  }

  func validateUpdate(_ claim: Value, from old: Value) -> [FieldError] {
    SelectorValidation.validateImmutable(claim["spec"], old["spec"], FieldPath("spec"))
  }

  private static func results(_ claim: Value) -> [Value] {
    claim["status"]["allocation"]["devices"]["results"].elements
  }

  private static func identity(ofDevice device: Value) -> String {
    ["driver", "pool", "device", "shareID"].compactMap { device[$0].string }.joined(separator: "/")
  }

  /// Removes a device's driver-reported status when the device is deallocated from the claim.
  func prepareForStatusUpdate(_ claim: inout Value, from old: Value) {
    standardPrepareForStatusUpdate(&claim, from: old)
    let freed = Set(Self.results(old).map(Self.identity)).subtracting(Self.results(claim).map(Self.identity))
    let kept = claim["status"]["devices"].elements.filter { !freed.contains(Self.identity(ofDevice: $0)) }
    claim["status"]["devices"] = kept.isEmpty ? .null : .array(kept)
  }

  func validateStatusUpdate(_ claim: Value, from old: Value) -> [FieldError] {
    var validation = PodValidation()
    let (status, before, path) = (claim["status"], old["status"], FieldPath("status"))
    let reserved = path.child("reservedFor")
    let consumers = validation.items(status["reservedFor"], reserved, limit: DeviceLimits.consumers, key: "uid")
    for (consumer, path) in consumers { validation.require(["resource", "name", "uid"], of: consumer, path) }
    if !consumers.isEmpty, status["allocation"].isNull {
      validation.errors.append(.forbidden(reserved, "may not be specified when `allocated` is not set"))
    } else if !claim["metadata"]["deletionTimestamp"].isNull,
      consumers.contains(where: { !before["reservedFor"].elements.contains($0.item) })
    {
      validation.errors.append(
        .forbidden(
          reserved, "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"))
    }
    let allocated = Set(Self.results(claim).map(Self.identity))
    var reported: Set<String> = []
    for (device, path) in validation.items(status["devices"], path.child("devices"), limit: DeviceLimits.entries) {
      let identity: String = Self.identity(ofDevice: device)
      if !allocated.contains(identity) {
        validation.errors.append(.invalid(path, .string(identity), "must be an allocated device in the claim"))
      }
      // An earlier release validated device statuses less strictly. The stored ones must not keep a claim from being
      // released.
      if status["devices"] == before["devices"] { continue }
      if !reported.insert(identity).inserted {
        validation.errors.append(.duplicate(path.child("deviceID"), .string(identity)))
      }
      validation.validate(deviceStatus: device, path)
    }
    let (allocation, place) = (status["allocation"], path.child("allocation"))
    if !allocation.isNull, !before["allocation"].isNull {
      validation.errors += SelectorValidation.validateImmutable(allocation, before["allocation"], place)
    } else if !allocation.isNull {
      validation.validate(allocation: allocation, of: claim["spec"]["devices"], place)
    }
    return validation.errors.all
  }
}

extension PodValidation {
  fileprivate mutating func validate(deviceClaim claim: Value, _ path: FieldPath) {
    for (request, path) in items(claim["requests"], path.child("requests"), limit: DeviceLimits.entries, key: "name") {
      check(request["name"], path.child("name"), rule: TextRule.label)
      let (exact, choices) = (request["exactly"], request["firstAvailable"])
      let rule = "exactly one of `exactly` or `firstAvailable` is required"
      if exact.isNull, choices.isEmpty { errors.append(.required(path, rule)) }
      if !exact.isNull, !choices.isEmpty {
        errors.append(.invalid(path, .null, rule + ", but multiple fields are set"))
      }
      if !exact.isNull { validate(deviceRequest: exact, path.child("exactly")) }
      for (choice, path) in items(choices, path.child("firstAvailable"), limit: DeviceLimits.subrequests, key: "name") {
        check(choice["name"], path.child("name"), rule: TextRule.label)
        validate(deviceRequest: choice, path)
      }
    }
    let names = Self.requestNames(claim)
    for (constraint, path) in items(claim["constraints"], path.child("constraints"), limit: DeviceLimits.entries) {
      validate(requestNames: constraint["requests"], among: names, path.child("requests"))
      let fields: [String] = ["matchAttribute", "distinctAttribute"].filter(constraint.has)
      if fields.isEmpty { errors.append(.required(path.child("matchAttribute"))) }
      if fields.count > 1 {
        errors.append(
          .invalid(
            path, .null,
            "exactly one of `matchAttribute` or `distinctAttribute` is required, but multiple fields are set"))
      }
      for field in fields {
        validate(attributeName: constraint[field].string ?? "", path.child(field))
        named(constraint[field], path.child(field)) { $0.contains("/") ? [] : ["must include a domain"] }
      }
    }
    validate(deviceConfigurations: claim["config"], requests: names, path.child("config"))
  }

  private mutating func validate(deviceRequest request: Value, _ path: FieldPath) {
    required(request["deviceClassName"], path.child("deviceClassName"), rule: TextRule.subdomain)
    validate(deviceSelectors: request["selectors"], path.child("selectors"))
    supported(request["allocationMode"], ["All", "ExactCount"], path.child("allocationMode"))
    for (toleration, path) in items(request["tolerations"], path.child("tolerations")) {
      named(toleration["key"], path.child("key"), rule: Names.qualifiedNameProblems)
      supported(toleration["operator"], ["Equal", "Exists"], path.child("operator"))
      named(toleration["value"], path.child("value")) {
        toleration["operator"] == "Exists" ? ["must be empty for operator `Exists`"] : Names.labelValueProblems($0)
      }
      if toleration.has("effect") { supported(toleration["effect"], Self.deviceEffects, path.child("effect")) }
    }
    let count = request["count"].integer ?? 0
    if request["allocationMode"] == "All", count != 0 {
      errors.append(
        .invalid(path.child("count"), .integer(count), "must not be specified when allocationMode is 'All'"))
    } else if request["allocationMode"] == "ExactCount", count <= 0 {
      errors.append(.invalid(path.child("count"), .integer(count), "must be greater than zero"))
    }
  }

  fileprivate mutating func validate(allocation: Value, of claim: Value, _ path: FieldPath) {
    let (names, devices, place) = (Self.requestNames(claim), allocation["devices"], path.child("devices"))
    for (result, path) in items(devices["results"], place.child("results"), limit: DeviceLimits.entries) {
      validate(requestName: result["request"], among: names, path.child("request"))
      errors += StorageDriver.problems(ofName: result["driver"], path.child("driver"))
      validate(poolName: result["pool"], path.child("pool"))
      check(result["device"], path.child("device"), rule: TextRule.label)
      validate(bindingConditionsOf: result, path)
      optional(result["shareID"], path.child("shareID")) { text in
        let isUUID: Bool =
          text.split(separator: "-", omittingEmptySubsequences: false).map(\.count) == [8, 4, 4, 4, 12]
        return isUUID && text.allSatisfy("0123456789abcdef-".contains) ? [] : ["must be a lowercase UUID"]
      }
    }
    // The list combines the claim's configurations and those of its device classes, so the limit is doubled.
    validate(
      deviceConfigurations: devices["config"], requests: names, limit: 2 * DeviceLimits.entries, place.child("config"))
    for (entry, path) in items(devices["config"], place.child("config")) {
      supported(entry["source"], ["FromClaim", "FromClass"], path.child("source"), isRequired: true)
    }
    if !allocation["nodeSelector"].isNull {
      validate(nodeSelector: allocation["nodeSelector"], path.child("nodeSelector"))
    }
  }

  // MARK: Names of requests

  /// `gpu`, and `gpu/large` for a subrequest.
  private static func requestNames(_ claim: Value) -> Set<String> {
    var names: Set<String> = []
    for request in claim["requests"].elements {
      let name = request["name"].string ?? ""
      names.insert(name)
      for choice in request["firstAvailable"].elements { names.insert("\(name)/\(choice["name"].string ?? "")") }
    }
    return names
  }

  private mutating func validate(requestNames list: Value, among names: Set<String>, _ path: FieldPath) {
    distinct(list, path)
    for (name, path) in items(list, path, limit: DeviceLimits.entries) {
      validate(requestName: name, among: names, path)
    }
  }

  private mutating func validate(requestName name: Value, among names: Set<String>, _ path: FieldPath) {
    if names.contains(name.string ?? "") { return }
    errors.append(
      .invalid(
        path, name.asText,
        "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"))
  }

  // MARK: Selectors and configurations

  fileprivate mutating func validate(deviceSelectors list: Value, _ path: FieldPath) {
    for (selector, path) in items(list, path, limit: DeviceLimits.entries) {
      let (source, place) = (selector["cel"]["expression"].string ?? "", path.child("cel", "expression"))
      if selector["cel"].isNull {
        errors.append(.required(path.child("cel")))
      } else if source.utf8.count > DeviceLimits.textBytes {
        errors.append(.tooLong(place, limit: DeviceLimits.textBytes))
      } else {
        do { _ = try DeviceSelector(source) } catch {
          errors.append(.invalid(place, .string(source), error.description))
        }
      }
    }
  }

  fileprivate mutating func validate(
    deviceConfigurations list: Value, requests: Set<String> = [], limit: Int = DeviceLimits.entries, _ path: FieldPath
  ) {
    for (entry, path) in items(list, path, limit: limit) {
      validate(requestNames: entry["requests"], among: requests, path.child("requests"))
      let (opaque, path) = (entry["opaque"], path.child("opaque"))
      if opaque.isNull {
        errors.append(.required(path))
        continue
      }
      errors += StorageDriver.problems(ofName: opaque["driver"], path.child("driver"))
      validate(driverData: opaque["parameters"], path.child("parameters"))
    }
  }

  mutating func validate(driverData data: Value, _ path: FieldPath) {
    if data.isNull {
      errors.append(.required(path))
    } else if data.object == nil {
      errors.append(.invalid(path, "<value omitted>", "must be a valid JSON object"))
    } else if data.json.count > DeviceLimits.textBytes {
      errors.append(.tooLong(path, limit: DeviceLimits.textBytes))
    }
  }

  /// A controller creates the claim, so its template must not choose the claim's name, owners or finalizers.
  mutating func validate(claimTemplateMetadata metadata: Value, _ path: FieldPath) {
    validate(templateMetadata: metadata, path)
    for member in metadata.members where member.key != "labels" && member.key != "annotations" && !member.value.isUnset
    {
      errors.append(.forbidden(path.child(member.key), "cannot be set"))
    }
  }

  /// The labels and annotations that a template gives its objects.
  mutating func validate(templateMetadata metadata: Value, _ path: FieldPath) {
    errors += MetadataValidation.validateLabels(metadata["labels"], path.child("labels"))
    errors += MetadataValidation.validateAnnotations(metadata["annotations"], path.child("annotations"))
  }
}
