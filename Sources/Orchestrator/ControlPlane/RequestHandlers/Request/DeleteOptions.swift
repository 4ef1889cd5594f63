import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema
import Primitives

/// What a DELETE asks for, from its body or its query.
package struct DeleteOptions: Sendable {
  enum Propagation: String, Sendable {
    case background = "Background"
    case foreground = "Foreground"
    case orphan = "Orphan"
  }

  var gracePeriodSeconds: Int64?
  var propagation: Propagation?
  package var uid: String?
  package var revision: Revision?
  /// Whether the body asks for a dry run. kubectl sends the option in the body, not in the query.
  var isDryRun = false
  /// The deprecated `orphanDependents`, from which `propagation` follows.
  private(set) var orphansDependents: Bool?
  /// Whether the request is a deletecollection.
  private(set) var isOfCollection: Bool = false
  /// Whether the client sent `orphanDependents=false`. Only such a client gets 202 if the object still exists.
  var expectsToWait: Bool { orphansDependents == false }
  /// Set for an eviction that used no disruption budget. The deletion fails with ``turnedReady`` if the pod has become
  /// ready since.
  var sparesReadyPod: Bool = false
  /// Whether the client asks for an `UnsafeDeletion`. Versions before 1.37 ignore that.
  private(set) var ignoresReadErrors: Bool = false
  /// The options in the request that an unsafe deletion can't honour.
  private var optionsNeedingObject: [String] = []

  static let unsafeOption: String = "ignoreStoreReadErrorWithClusterBreakingPotential"
  static let turnedReady: StatusError = .tooManyRequests("the pod became ready during eviction", retryAfterSeconds: 1)
  private static let kind: GroupVersionKind = GroupVersionKind(group: "", version: "v1", kind: "DeleteOptions")
  private static let schema: Schema? = SchemaCatalog.kubernetes.schema(named: "meta.v1.DeleteOptions")

  package init() {}

  /// - Parameter isCollection: whether the query's `resourceVersion` belongs to a list, and so is no precondition.
  init(_ request: HTTPRequest, isCollection: Bool = false) throws(StatusError) {
    if !request.body.isEmpty {
      try self.init(sent: RequestBody.value(of: request, kind: Self.kind))
      isOfCollection = isCollection
      return
    }
    var value: Value = [:]
    let target: RequestTarget = request.target
    value["gracePeriodSeconds"] = try target.integer("gracePeriodSeconds").map(Value.integer) ?? .null
    value["propagationPolicy"] = Value(target.value(of: "propagationPolicy"))
    value["orphanDependents"] = target.boolean("orphanDependents").map { Value($0) } ?? .null
    value[Self.unsafeOption] = target.boolean(Self.unsafeOption).map { Value($0) } ?? .null
    for name in ["uid", "resourceVersion"] where !isCollection && target.value(of: name)?.isEmpty == false {
      value["preconditions"][name] = Value(target.value(of: name))
    }
    try self.init(decoded: value)
    isOfCollection = isCollection
  }

  /// Decodes the options in a body or in an Eviction. A value of the wrong type is refused, since ignoring an option
  /// could delete something by mistake.
  init(sent: Value) throws(StatusError) {
    guard let schema = Self.schema else { throw .internalError("no schema for DeleteOptions") }
    let value: Value
    do throws(SchemaError) { value = try schema.decode(sent).value } catch {
      throw .undecodable(Self.kind, error.message)
    }
    try self.init(decoded: value)
  }

  private init(decoded value: Value) throws(StatusError) {
    var errors: [FieldError] = []
    let dryRun = value["dryRun"].strings
    isDryRun = !dryRun.isEmpty
    if dryRun.contains(where: { $0 != "All" }) {
      errors.append(.notSupported(FieldPath("dryRun"), Value(dryRun), ["All"]))
    }
    gracePeriodSeconds = value["gracePeriodSeconds"].integer
    let (policy, orphan) = (value["propagationPolicy"].string, value["orphanDependents"].bool)
    uid = value["preconditions"]["uid"].string
    if let text = value["preconditions"]["resourceVersion"].string {
      guard let number = Int64(text) else {
        throw .badRequest("Invalid value: \(quoted(text)): invalid resource version")
      }
      revision = Revision(number)
    }
    if policy != nil && orphan != nil {
      errors.append(
        .invalid(
          FieldPath("propagationPolicy"), Value(policy),
          "orphanDependents and deletionPropagation cannot be both set"))
    }
    if let policy, !policy.isEmpty {
      propagation = Propagation(rawValue: policy)
      if propagation == nil {
        errors.append(
          .notSupported(
            FieldPath("propagationPolicy"), .string(policy),
            ["Foreground", "Background", "Orphan", "nil"], keepsOrder: true))
      }
    } else if let orphan {
      propagation = orphan ? .orphan : .background
    }
    orphansDependents = orphan
    if value[Self.unsafeOption] == true {
      ignoresReadErrors = true
      optionsNeedingObject = ["propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions"]
        .filter { !value[$0].isNull }
    }
    if let seconds = gracePeriodSeconds, seconds < 0 {
      // A negative grace period is treated as the shortest one, 1 second. Source: Kubernetes' validation.
      gracePeriodSeconds = 1
    }
    if !errors.isEmpty { throw .invalidOptions(errors, kind: "DeleteOptions") }
  }

  /// Whether the request is an `UnsafeDeletion`.
  ///
  /// - Throws: 422 where it asks for one together with something that needs the object.
  func isUnsafe(in version: @autoclosure () -> KubernetesVersion) throws(StatusError) -> Bool {
    guard ignoresReadErrors, version().has(.allowUnsafeMalformedObjectDeletion) else { return false }
    var problems: [String] = optionsNeedingObject.map { "cannot be set together with .\($0)" }
    if problems.isEmpty, isOfCollection {
      problems = ["is not allowed with DELETECOLLECTION, try again after removing the option"]
    }
    if problems.isEmpty { return true }
    throw .invalidOptions(problems.map { .invalid(FieldPath(Self.unsafeOption), true, $0) }, kind: "DeleteOptions")
  }

  /// - Throws: 409 where the client means another object, or another version of it.
  func checkPreconditions(_ object: StoredObject, of resource: ResourceDefinition) throws(StatusError) {
    let kind = GroupResource(group: resource.kind.group, resource: resource.kind.kind)
    if let uid, uid != object.uid {
      throw .conflict(
        kind, name: object.name,
        why: "the UID in the precondition (\(uid)) does not match the UID in record (\(object.uid)). "
          + "The object might have been deleted and then recreated")
    }
    if let revision, revision != object.revision {
      throw .conflict(
        kind, name: object.name,
        why: "the ResourceVersion in the precondition (\(revision)) does not match the ResourceVersion in record "
          + "(\(object.revision)). The object might have been modified")
    }
    if sparesReadyPod, case let pod = PodView(object.value), pod.isReady, !pod.isBeingDeleted { throw Self.turnedReady }
  }

  // MARK: Dependents

  /// The propagation policy when the request names none. The object's finalizers decide first, then its kind.
  static func defaultPropagation(
    of resource: ResourceDefinition, finalizers: [String]
  ) -> Propagation? {
    guard orphansByDefault(resource), !finalizers.contains("foregroundDeletion") else { return nil }
    return .orphan
  }

  /// Jobs and ReplicationControllers orphan their pods by default, as they did before Kubernetes had garbage
  /// collection. Source: Kubernetes, "Jobs" and "ReplicationController".
  private static func orphansByDefault(_ resource: ResourceDefinition) -> Bool {
    isJob(resource) || resource.groupResource == GroupResource(group: "", resource: "replicationcontrollers")
  }

  private static func isJob(_ resource: ResourceDefinition) -> Bool {
    resource.groupResource == GroupResource(group: "batch", resource: "jobs")
  }

  /// The warning for a client that deletes a Job without a propagation policy.
  func warnings(for resource: ResourceDefinition) -> [String] {
    guard propagation == nil, Self.isJob(resource) else { return [] }
    return [
      "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them "
        + "or set propagationPolicy=Orphan to suppress this warning"
    ]
  }
}
