import KubeAPI
import KubeDiscovery
import KubeSchema

/// Who serves a version of an API group: this server, or one behind a Service. Source: Kubernetes, "Kubernetes API
/// Aggregation Layer".
struct APIServiceStrategy: ResourceStrategy {
  let hasStatus = true
  let allowsUnconditionalUpdate = false
  var metadataFixedInStatus: [String] { Self.ownMetadata.filter { $0 != "deletionTimestamp" } }

  func prepareForCreate(_ object: inout Value) {
    object["status"] = [:]
    guard object["spec"]["service"].isNull else { return }
    object["status"]["conditions"] = [
      APIServiceView.condition(.local, since: object["metadata"]["creationTimestamp"])
    ]
  }

  /// The core group's is called `v1.`, which no other name looks like.
  func nameProblems(_ name: String, isPrefix: Bool) -> [String] {
    Names.pathSegmentProblems(name)
  }

  /// Whoever is to serve the group now has still to be asked.
  func prepareForUpdate(_ object: inout Value, from old: Value) {
    standardPrepareForUpdate(&object, from: old)
    if object["spec"]["service"].isNull != old["spec"]["service"].isNull {
      prepareForCreate(&object)
    }
  }

  func validate(_ object: Value) -> [FieldError] {
    let (spec, path) = (object["spec"], FieldPath("spec"))
    let (group, version) = (spec["group"].string ?? "", spec["version"].string ?? "")
    let wanted: String = "\(version).\(group)"
    var errors: [FieldError] = []
    for field in ["generateName", "name"] {
      guard let name: String = object["metadata"][field].string, name != wanted else { continue }
      let rule = #"must be `spec.version+"."+spec.group`: "#
      errors.append(
        .invalid(FieldPath("metadata").child(field), .string(name), rule + quoted(wanted)))
    }
    if group.isEmpty, version != "v1" {
      errors.append(
        .required(
          path.child("group"), "only v1 may have an empty group and it better be legacy kube"))
    }
    if !group.isEmpty {
      errors += Names.subdomainProblems(group).map {
        .invalid(path.child("group"), .string(group), $0)
      }
    }
    errors += Names.serviceNameProblems(version).map {
      .invalid(path.child("version"), .string(version), $0)
    }
    for (field, most) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1_000)] {
      let number = spec[field].int ?? 0
      if !(1...most).contains(number) {
        errors.append(
          .invalid(path.child(field), Value(number), "must be positive and less than \(most)"))
      }
    }
    return errors
      + (spec["service"].isNull ? problems(ofLocal: spec, path) : problems(ofRemote: spec, path))
  }

  private func problems(ofLocal spec: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    if !spec["caBundle"].isEmpty {
      let size = Base64.decode(spec["caBundle"].string ?? "")?.count ?? 0
      errors.append(
        .invalid(
          path.child("caBundle"), .string("\(size) bytes"),
          "local APIServices may not have a caBundle"))
    }
    if spec["insecureSkipTLSVerify"] == true {
      errors.append(
        .invalid(
          path.child("insecureSkipTLSVerify"), true,
          "local APIServices may not have insecureSkipTLSVerify"))
    }
    return errors
  }

  private func problems(ofRemote spec: Value, _ path: FieldPath) -> [FieldError] {
    let (service, servicePath) = (spec["service"], path.child("service"))
    var errors: [FieldError] = ["namespace", "name"].filter { service[$0].isEmpty }.map {
      .required(servicePath.child($0))
    }
    if let port = service["port"].integer, !(1...65_535).contains(port) {
      errors.append(
        .invalid(
          servicePath.child("port"), .integer(port),
          "port is not valid: must be between 1 and 65535, inclusive"))
    }
    if spec["insecureSkipTLSVerify"] == true, !spec["caBundle"].isEmpty {
      errors.append(
        .invalid(
          path.child("insecureSkipTLSVerify"), true, "may not be true if caBundle is present"))
    }
    return errors
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    let words = ["False", "True", "Unknown"]
    return object["status"]["conditions"].elements.enumerated().filter {
      !words.contains($0.element["status"].string ?? "")
    }.map {
      .notSupported(
        FieldPath("status").child("conditions").index($0.offset).child("status"),
        $0.element["status"], words)
    }
  }
}

/// Who serves a version of an API group, read.
public struct APIServiceView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public static let group = "apiregistration.k8s.io"
  /// Says that servers made the object by themselves, and when they look after it.
  public static let managedKey = "kube-aggregator.kubernetes.io/automanaged"

  /// Whether the server that is asked for it answers.
  public struct Availability: Sendable, Equatable {
    public var isAvailable: Bool
    /// In a word.
    public var reason: String
    public var message: String

    public init(isAvailable: Bool = false, _ reason: String, _ message: String) {
      self.isAvailable = isAvailable
      self.reason = reason
      self.message = message
    }

    public static let local = Availability(
      isAvailable: true, "Local", "Local APIServices are always available")
    public static let passed = Availability(isAvailable: true, "Passed", "all checks passed")
  }

  static func condition(_ availability: Availability, since time: Value) -> Value {
    [
      "type": "Available", "status": availability.isAvailable ? "True" : "False",
      "lastTransitionTime": time, "reason": Value(availability.reason),
      "message": Value(availability.message),
    ]
  }

  public var groupVersion: GroupVersion {
    GroupVersion(
      group: object["spec"]["group"].string ?? "", version: object["spec"]["version"].string ?? "")
  }
  /// This server itself answers.
  public var isLocal: Bool { object["spec"]["service"].isNull }
  public var isAvailable: Bool { condition("Available")?["status"] == "True" }

  // MARK: Those that servers make

  /// The object that says that this server serves a group version.
  ///
  /// - Parameter isCustom: it comes and goes with the definitions of its kinds.
  public static func local(_ version: GroupVersion, isCustom: Bool) -> Value {
    let registered: RegisteredVersion = RegisteredVersion(local: version, isCustom: isCustom)
    var spec: Value = [
      "version": Value(version.version), "groupPriorityMinimum": .integer(registered.groupPriority),
      "versionPriority": .integer(registered.versionPriority),
    ]
    if !version.group.isEmpty { spec["group"] = Value(version.group) }
    return [
      "kind": "APIService", "apiVersion": Value("\(group)/v1"),
      "metadata": [
        "name": Value("\(version.version).\(version.group)"),
        "labels": [managedKey: isCustom ? "true" : "onstart"],
      ],
      "spec": spec,
    ]
  }
}
