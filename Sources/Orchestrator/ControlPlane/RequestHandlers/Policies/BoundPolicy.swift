import KubeAPI
import KubeSchema
import Logging

/// What policies need of the server.
struct PolicyContext: Sendable {
  let cache: WatchCache
  let scheme: @Sendable () -> Scheme
  /// For the namespaces of objects, and for parameters.
  let find: Admission.Find
  /// For expressions that ask what a user may do.
  let authorizer: any Authorizer
  /// For policies that match a different version of a custom resource than the request uses.
  let converter: ObjectConverter
  let configured: ConfiguredAdmission
  let logger: Logger

  var parameters: PolicyParameters { PolicyParameters(cache: cache, scheme: scheme, find: find, converter: converter) }
}

/// A compiled policy with its bindings.
struct BoundPolicy<Policy: Sendable>: Sendable {
  let policy: Policy
  let filter: RequestFilter
  let bindings: [PolicyBinding]

  /// The policies that have a binding, in their order.
  static func all(bindings: [Value], policies: [Value], compile: (Value) -> Policy) -> [BoundPolicy] {
    let byPolicy = Dictionary(grouping: bindings.map(PolicyBinding.init), by: \.policy)
    return policies.compactMap { source in
      guard let bindings = byPolicy[source["metadata"]["name"].string ?? ""] else { return nil }
      return BoundPolicy(
        policy: compile(source), filter: RequestFilter(constraints: source["spec"]["matchConstraints"]),
        bindings: bindings)
    }
  }
}

/// The policies of one plugin: first those from files, then those of the API.
struct PolicySource<Policy: Sendable>: Sendable {
  let fromFiles: @Sendable () -> [BoundPolicy<Policy>]?
  let fromAPI: CacheReading<[BoundPolicy<Policy>]>

  /// Policies from files also judge the policies of the API, since those can't be needed to remove them.
  func policies(for resource: ResourceDefinition) async throws(StatusError) -> [BoundPolicy<Policy>] {
    if resource.isReview { return [] }
    let stored: [BoundPolicy<Policy>] = resource.isExemptFromPolicies ? [] : try await fromAPI.settled() ?? []
    return fromFiles().map { $0 + stored } ?? stored
  }
}

/// A policy's binding: the requests that it applies to and, for a validating policy, the actions on a violation.
struct PolicyBinding: Sendable {
  let name: String
  let policy: String
  let filter: RequestFilter
  /// The binding's `paramRef`, which selects the policy's parameter objects; null if there is none.
  let parameters: Value
  let actions: [String]
  let denies: Bool
  let warns: Bool
  let audits: Bool

  init(_ binding: Value) {
    let spec = binding["spec"]
    name = binding["metadata"]["name"].string ?? ""
    policy = spec["policyName"].string ?? ""
    filter = RequestFilter(constraints: spec["matchResources"])
    parameters = spec["paramRef"]
    actions = spec["validationActions"].strings
    denies = actions.contains("Deny")
    warns = actions.contains("Warn")
    audits = actions.contains("Audit")
  }
}
