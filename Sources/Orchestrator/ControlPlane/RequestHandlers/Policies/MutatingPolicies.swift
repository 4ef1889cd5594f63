import KubeAPI
import KubeKinds
import KubeSchema
import Logging

/// Applies the cluster's MutatingAdmissionPolicies to incoming writes. They do the job of a mutating webhook without a
/// separate server.
///
/// ```
/// what the server adds ─▶ policies ─▶ mutating webhooks ─┬▶ validation
///          ▲                                             │
///          └────────── once more after a change ─────────┘
/// ```
///
/// A policy is invoked for each of its bindings and each of their parameters, in the order of the names. The list of
/// invocations is fixed before the first one runs; `matchConditions` see the changes so far. The second round runs only
/// the invocations that ran in the first and whose policy has `reinvocationPolicy: IfNeeded`.
///
/// A deletion has nothing to change. A connection has its options, which only a JSON Patch can change.
/// Source: Kubernetes, "Mutating Admission Policy".
final class MutatingPolicies: Sendable {
  /// A policy under one binding, with one of its parameters.
  struct Invocation: Sendable {
    fileprivate let policy: MutatingPolicy
    fileprivate let binding: String
    fileprivate let parameters: Value
    /// The API version in which the policy sees the object.
    fileprivate let version: ResourceDefinition
  }

  /// What the first round did.
  struct Round {
    var request: AdmissionRequest
    var hasChange = false
    /// The invocations to repeat in the second round.
    var due: [Invocation] = []
  }

  /// Why a request is refused. All are collected: the answer has the first as its message, and each as a cause.
  private typealias Denial = (message: String, reason: StatusError.Reason)

  private let source: PolicySource<MutatingPolicy>
  private let context: PolicyContext

  init(_ context: PolicyContext) {
    self.context = context
    let files: StaticManifestSource? = context.configured.source(of: .mutatingPolicy)
    let stored: CacheReading<[BoundPolicy<MutatingPolicy>]> = CacheReading(
      context.cache, "/registry/mutatingadmissionpolicybindings/", "/registry/mutatingadmissionpolicies/"
    ) { BoundPolicy.all(bindings: $0[0], policies: $0[1], compile: MutatingPolicy.init) }
    source = PolicySource(fromFiles: { files?.manifests.mutatingPolicies }, fromAPI: stored)
  }

  /// The first round.
  ///
  /// - Parameter request: called only if there is a policy.
  /// - Returns: nil if there is no policy.
  /// - Throws: 403 if a policy fails and its failures aren't ignored; 500 if a policy's result is not an object of the
  ///   kind.
  func mutate(_ resource: ResourceDefinition, _ request: () -> AdmissionRequest) async throws(StatusError) -> Round? {
    let bound: [BoundPolicy<MutatingPolicy>] = try await source.policies(for: resource)
    if bound.isEmpty { return nil }
    let request = request()
    guard request.operation != .delete else { return nil }
    var denials: [Denial] = []
    let invocations = try await invocations(of: bound, request, &denials)
    return try await run(invocations, request, denials)
  }

  /// The second round.
  ///
  /// - Parameter object: as webhooks and the server have left it.
  func reinvoke(after round: Round, _ object: Value) async throws(StatusError) -> Value {
    var request = round.request
    request.object = object
    return try await run(round.due, request, []).request.object
  }

  private func invocations(
    of bound: [BoundPolicy<MutatingPolicy>], _ request: AdmissionRequest, _ denials: inout [Denial]
  ) async throws(StatusError) -> [Invocation] {
    let versions = context.scheme().versions(of: request.resource)
    var invocations: [Invocation] = []
    for one in bound {
      guard let version = try await one.filter.version(for: request, of: versions, context.find) else { continue }
      let policy = one.policy
      for binding in one.bindings {
        guard try await binding.filter.version(for: request, of: versions, context.find) != nil else { continue }
        switch try await context.parameters.find(policy.parameterKind, binding, request) {
        case .found(let values):
          invocations += values.map {
            Invocation(policy: policy, binding: binding.name, parameters: $0, version: version)
          }
        case .wrong where policy.ignoresFailures: break
        case .wrong(let why, isPolicy: true):
          denials.append(
            ("policy \(quoted(policy.name)) denied request: failed to configure policy: \(why)", .forbidden))
        case .wrong(let why, _):
          denials.append((Self.denial(policy, binding.name, "failed to configure binding: \(why)"), .forbidden))
        }
      }
    }
    return invocations
  }

  private static func denial(_ policy: MutatingPolicy, _ binding: String, _ why: String) -> String {
    "policy '\(policy.name)' with binding '\(binding)' denied request: \(why)"
  }

  private func run(
    _ invocations: [Invocation], _ request: AdmissionRequest, _ earlier: [Denial]
  ) async throws(StatusError) -> Round {
    var round = Round(request: request)
    var denials = earlier
    for invocation in invocations {
      let policy = invocation.policy
      for problem in try await invoke(invocation, &round) {
        if policy.ignoresFailures {
          context.logger.debug(
            "policy '{policy-name}' failed: {error}",
            metadata: ["policy-name": "\(policy.name)", "error": "\(problem)", "policy": "Ignore"])
        } else {
          denials.append((Self.denial(policy, invocation.binding, problem), .invalid))
        }
      }
    }
    guard let first = denials.first else { return round }
    var error = StatusError.forbidden(request.resource.groupResource, name: request.name, why: first.message)
    (error.message, error.reason) = first
    error.details?.causes += denials.map { StatusError.Cause(reason: "", message: $0.message) }
    throw error
  }

  /// - Returns: why conditions or mutations failed. The mutations after a failed one are still applied.
  private func invoke(_ invocation: Invocation, _ round: inout Round) async throws(StatusError) -> [String] {
    let (policy, version) = (invocation.policy, invocation.version)
    var shown = try await context.converter.converted(round.request, to: version)
    let namespace = try await shown.namespaceObject(context.find) ?? .null
    func facts(_ request: AdmissionRequest, for evaluate: (AdmissionFacts) -> Void) async -> AdmissionFacts {
      var facts = request.facts(in: version, context.authorizer)
      facts.namespace = namespace
      facts.parameters = invocation.parameters
      return await request.answering(facts, by: context.authorizer, evaluate)
    }
    do throws(MatchConditions.Failure) {
      let facts = await facts(shown) { _ = try? policy.conditions.match($0) }
      guard try policy.conditions.match(facts) else { return [] }
    } catch {
      return [error.message]
    }
    if policy.isReinvoked { round.due.append(invocation) }
    var problems: [String] = []
    var hasChange = false
    for mutation in policy.mutations {
      let facts = await facts(shown) { _ = try? policy.change(by: mutation, $0) }
      let changed: Value
      do throws(MutatingPolicy.Failure) {
        let form: ResourceDefinition? = shown.operation == .connect ? nil : shown.form(in: version)
        changed = try Self.apply(policy.change(by: mutation, facts), to: facts.object, form)
      } catch {
        problems.append(error.message)
        continue
      }
      if changed == facts.object { continue }
      if try shown.replaceObject(by: changed, in: version, isStrict: true) { hasChange = true }
    }
    if hasChange {
      round.hasChange = true
      round.request.object = try await context.converter.converted(shown.object, to: round.request.resource)
    }
    return problems
  }

  /// - Parameter form: nil for an object without a schema.
  private static func apply(
    _ change: MutatingPolicy.Change, to object: Value, _ form: ResourceDefinition?
  ) throws(MutatingPolicy.Failure) -> Value {
    switch change {
    case .patch(let patch):
      do throws(PatchError) { return try JSONPatch.apply(patch, to: object) } catch {
        // A patch uses `test` operations as preconditions, so a failed test is not an error.
        if error.fault == .testFailed { return object }
        throw .init("JSON Patch: \(error.message)")
      }
    case .configuration(var partial):
      guard let form else {
        throw .init(
          "error applying patch: failed to convert patch object to typed object: no corresponding type for "
            + "/v1, Kind=\(object["kind"].string ?? "")")
      }
      for name in ["apiVersion", "kind"] { partial[name] = object[name] }
      do throws(StructuredMerge.Refusal) { return try StructuredMerge.merge(partial, into: object, of: form) } catch {
        switch error {
        case .malformed(let problems):
          throw .init(
            "error applying patch: failed to convert patch object to typed object: \(problems.joined(separator: "; "))")
        case .atomic(let paths):
          // An atomic value is replaced whole, so the parts that the configuration omits would be lost.
          throw .init(
            "error applying patch: invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: "
              + paths.joined(separator: ", "))
        }
      }
    }
  }
}
