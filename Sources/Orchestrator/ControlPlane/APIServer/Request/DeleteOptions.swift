import HTTPServer
import KubeAPI
import KubeKinds
import Primitives

/// What a DELETE asks for, from its body or its query.
struct DeleteOptions: Sendable {
  enum Propagation: String, Sendable {
    case background = "Background"
    case foreground = "Foreground"
    case orphan = "Orphan"
  }

  var gracePeriodSeconds: Int64?
  var propagation: Propagation?
  var uid: String?
  var revision: Revision?
  /// The body says so: kubectl doesn't say it in the query.
  var isDryRun = false
  /// The client said `orphanDependents=false`: it alone is told 202 of an object that is still there.
  private(set) var expectsToWait = false
  /// For an eviction that has spent no budget: it fails with ``turnedReady`` if the pod serves by now.
  var sparesReadyPod: Bool = false

  static let turnedReady: StatusError = .tooManyRequests("the pod became ready during eviction", retryAfterSeconds: 1)
  private static let kind: GroupVersionKind = GroupVersionKind(group: "", version: "v1", kind: "DeleteOptions")
  private static let schema: Schema? = SchemaCatalog.kubernetes.schema(named: "meta.v1.DeleteOptions")

  init() {}

  init(_ request: HTTPRequest) throws(StatusError) {
    if !request.body.isEmpty {
      try self.init(sent: RequestBody.value(of: request, kind: Self.kind))
      return
    }
    var value: Value = [:]
    if let text = request.target.value(of: "gracePeriodSeconds"), !text.isEmpty {
      guard let seconds = Int64(text) else {
        throw .badRequest("strconv.ParseInt: parsing \(quoted(text)): invalid syntax")
      }
      value["gracePeriodSeconds"] = .integer(seconds)
    }
    value["propagationPolicy"] = Value(request.target.value(of: "propagationPolicy"))
    if request.target.value(of: "orphanDependents") != nil {
      value["orphanDependents"] = Value(request.target.isTrue("orphanDependents"))
    }
    try self.init(decoded: value)
  }

  /// The options in a body, or in an Eviction. A value of a wrong type is refused: what is overlooked here deletes.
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
    expectsToWait = orphan == false
    if let seconds = gracePeriodSeconds, seconds < 0 {
      // A negative period is as good as a wish for the shortest one. Source: Kubernetes' validation.
      gracePeriodSeconds = 1
    }
    if !errors.isEmpty { throw .invalidOptions(errors, kind: "DeleteOptions") }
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

  /// What becomes of an object's dependents where nobody says it: the finalizers that it has decide, then its kind.
  static func defaultPropagation(
    of resource: ResourceDefinition, finalizers: [String]
  ) -> Propagation? {
    guard orphansByDefault(resource), !finalizers.contains("foregroundDeletion") else { return nil }
    return .orphan
  }

  /// The pods of these stay, as they did before there was garbage collection. Source: Kubernetes, "Jobs" and
  /// "ReplicationController".
  private static func orphansByDefault(_ resource: ResourceDefinition) -> Bool {
    isJob(resource) || resource.groupResource == GroupResource(group: "", resource: "replicationcontrollers")
  }

  private static func isJob(_ resource: ResourceDefinition) -> Bool {
    resource.groupResource == GroupResource(group: "batch", resource: "jobs")
  }

  /// What a client is told that deletes such an object without a word about its dependents.
  func warnings(for resource: ResourceDefinition) -> [String] {
    guard propagation == nil, Self.isJob(resource) else { return [] }
    return [
      "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them "
        + "or set propagationPolicy=Orphan to suppress this warning"
    ]
  }
}
