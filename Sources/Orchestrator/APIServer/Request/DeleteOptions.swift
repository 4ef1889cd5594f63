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

  init() {}

  init(_ request: HTTPRequest) throws(StatusError) {
    var errors: [FieldError] = []
    var policy: String?
    var orphan: Bool?
    if request.body.isEmpty {
      if let text = request.target.value(of: "gracePeriodSeconds"), !text.isEmpty {
        guard let seconds = Int64(text) else {
          throw .badRequest("strconv.ParseInt: parsing \(quoted(text)): invalid syntax")
        }
        gracePeriodSeconds = seconds
      }
      policy = request.target.value(of: "propagationPolicy")
      if request.target.value(of: "orphanDependents") != nil {
        orphan = request.target.isTrue("orphanDependents")
      }
    } else {
      let value = try Self.body(of: request)
      let dryRun = value["dryRun"].strings
      isDryRun = !dryRun.isEmpty
      if dryRun.contains(where: { $0 != "All" }) {
        errors.append(.notSupported(FieldPath("dryRun"), Value(dryRun), ["All"]))
      }
      gracePeriodSeconds = value["gracePeriodSeconds"].integer
      policy = value["propagationPolicy"].string
      orphan = value["orphanDependents"].bool
      uid = value["preconditions"]["uid"].string
      if let text = value["preconditions"]["resourceVersion"].string {
        guard let number = Int64(text) else {
          throw .badRequest("Invalid value: \(quoted(text)): invalid resource version")
        }
        revision = Revision(number)
      }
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
            ["Foreground", "Background", "Orphan", "nil"]))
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

  /// The options that a client sent. A value of a wrong type is refused: what is overlooked here deletes.
  private static func body(of request: HTTPRequest) throws(StatusError) -> Value {
    let kind = GroupVersionKind(group: "", version: "v1", kind: "DeleteOptions")
    let value = try RequestBody.parse(request, kind: kind).value
    guard let schema = SchemaCatalog.kubernetes.schema(named: "meta.v1.DeleteOptions") else {
      throw .internalError("no schema for DeleteOptions")
    }
    do throws(SchemaError) { return try schema.decode(value).value } catch {
      throw .undecodable(kind, error.message)
    }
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
