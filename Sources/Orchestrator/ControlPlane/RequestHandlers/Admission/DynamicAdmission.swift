import KubeAPI
import KubeClient
import KubeSchema
import Primitives

/// Admission that the cluster's users configure: mutating policies and webhooks, then validating ones.
///
/// It sees only clients' requests. The server's own writes have no author in their options, and pass.
final class DynamicAdmission: Sendable {
  private let webhooks: AdmissionWebhooks
  private let policies: AdmissionPolicies
  private let mutatingPolicies: MutatingPolicies
  /// Run again after a policy or a webhook has changed a new object.
  private let plugins: Admission
  private let random: @Sendable () -> RandomSource

  init(
    webhooks: AdmissionWebhooks, policies: PolicyContext, plugins: Admission,
    random: @escaping @Sendable () -> RandomSource
  ) {
    self.webhooks = webhooks
    self.policies = AdmissionPolicies(policies)
    mutatingPolicies = MutatingPolicies(policies)
    self.plugins = plugins
    self.random = random
  }

  // MARK: Objects

  /// Whether a webhook's rules match an operation on a resource.
  func hasWebhooks(
    for operation: AdmissionRequest.Operation, of resource: ResourceDefinition, subresource: String
  ) -> Bool {
    webhooks.concern(operation, of: resource, subresource: subresource)
  }

  /// Applies mutating policies and calls the mutating webhooks.
  ///
  /// - Returns: the changed object; nil where nobody changed it.
  func mutate(_ object: Value, from old: Value, _ write: WriteRequest) async throws(StatusError) -> Value? {
    guard let author = write.options.author else { return nil }
    let changed = try await mutate(write.resource, write.options.warnings) {
      var request = AdmissionRequest(
        object, from: old, of: write.resource, write.subresource, in: write.namespace, write.options, by: author)
      if write.isCreate { Self.dropServerFields(of: &request.object) }
      return request
    } complete: { (object) async throws(StatusError) in
      guard write.isCreate else {
        return plugins.mutateUpdate(&object, from: old, of: write.resource, subresource: write.subresource)
      }
      try await plugins.mutate(&object, of: write.resource, namespace: write.namespace, random: random)
    }
    if let changed, write.isCreate {
      try await plugins.validateMutated(changed, of: write.resource, namespace: write.namespace)
    }
    return changed
  }

  /// Removes the metadata that a client can't set in a create. Many webhooks skip an object with a deletionTimestamp.
  private static func dropServerFields(of object: inout Value) {
    for key in ["uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"] {
      object["metadata"].remove(key)
    }
  }

  /// - Parameter complete: what the server itself adds to the object; done again after a change.
  private func mutate(
    _ resource: ResourceDefinition, _ warnings: Warnings?, _ request: () -> AdmissionRequest,
    complete: (inout Value) async throws(StatusError) -> Void
  ) async throws(StatusError) -> Value? {
    guard let round = try await mutatingPolicies.mutate(resource, request) else {
      return try await webhooks.mutate(resource, warnings, request, complete: complete)
    }
    func secondRound(_ object: inout Value) async throws(StatusError) {
      try await complete(&object)
      object = try await mutatingPolicies.reinvoke(after: round, object)
    }
    return try await webhooks.mutate(
      resource, warnings, { round.request }, isChanged: round.hasChange, complete: secondRound)
  }

  /// Shows policies and validating webhooks the object as it will be stored.
  func validate(_ object: Value, from old: Value, _ write: WriteRequest) async throws(StatusError) {
    guard let author = write.options.author else { return }
    try await validate(write.resource, write.options.warnings) {
      AdmissionRequest(
        object, from: old, of: write.resource, write.subresource, in: write.namespace, write.options, by: author)
    }
  }

  private func validate(
    _ resource: ResourceDefinition, _ warnings: Warnings?, _ request: () -> AdmissionRequest
  ) async throws(StatusError) {
    try await policies.validate(resource, warnings, request)
    try await webhooks.validate(resource, warnings, request)
  }

  /// Admits the deletion of an object.
  func admitDelete(
    of old: StoredObject, from resource: ResourceDefinition, _ deletion: DeleteOptions, _ options: WriteOptions
  ) async throws(StatusError) {
    guard let author = options.author else { return }
    _ = try await review(resource, options.warnings) {
      var request = AdmissionRequest(
        .null, from: resource.read(old.value), of: resource, "", in: old.namespace, options, by: author)
      request.options = deletion.value(with: options)
      request.isOfCollection = deletion.isOfCollection
      return request
    }
  }

  // MARK: Objects that aren't stored

  /// Admits a Binding, an Eviction, a Scale, a TokenRequest or a review.
  ///
  /// - Parameter prepare: the kind's own defaults and validation, which run between the two phases.
  /// - Returns: the object that the validating phase has seen.
  func admit(
    _ sent: Value, from old: Value = .null, _ call: ResourceCall, _ options: WriteOptions,
    prepare: (inout Value) throws(StatusError) -> Void = { _ in }
  ) async throws(StatusError) -> Value {
    let operation = old.isNull ? AdmissionRequest.Operation.create : .update
    var object: Value = old.isNull ? try Self.decode(sent, call) : sent
    let name: String = call.info.name.isEmpty ? AnyObjectView(object).name : call.info.name
    // NamespaceLifecycle exempts reviews, because a refusal would show that the namespace exists.
    if old.isNull, !call.resource.isReview, plugins.isTerminating(call.namespace) {
      throw Admission.terminationRefusal(of: name, call.resource, in: call.namespace)
    }
    func request() -> AdmissionRequest {
      AdmissionRequest(
        operation: operation, resource: call.resource, subresource: call.info.subresource, namespace: call.namespace,
        name: name, object: object, old: old, options: options.value(for: operation), isDryRun: options.isDryRun,
        user: call.user)
    }
    if let changed = try await mutate(call.resource, call.warnings, request, complete: { _ in }) { object = changed }
    try prepare(&object)
    try await validate(call.resource, call.warnings, request)
    return object
  }

  /// Brings a body into the form of its kind. Policies and webhooks trust an object's types and its namespace.
  private static func decode(_ sent: Value, _ call: ResourceCall) throws(StatusError) -> Value {
    let kind: GroupVersionKind = call.resource.subresource(call.info.subresource)?.kind ?? call.resource.kind
    guard let schema = SchemaCatalog.kubernetes.schema(for: kind) else { throw .internalError("no schema for \(kind)") }
    var object: Value
    do throws(SchemaError) { object = try schema.decode(sent).value } catch { throw .undecodable(kind, error.message) }
    object["kind"] = Value(kind.kind)
    object["apiVersion"] = Value(kind.apiVersion)
    object.setDefault("metadata", to: [:])
    try call.checkNamespace(of: &object)
    // The UID of a Binding or a TokenRequest is a precondition.
    if kind.kind != "Binding", kind.kind != "TokenRequest" { dropServerFields(of: &object) }
    return object
  }

  /// Admits exec, attach, port-forward and proxy.
  ///
  /// - Returns: the admitted ``ConnectOptions``. The handler must act on these, and not read the query again.
  func admitConnect(_ call: ResourceCall) async throws(StatusError) -> Value {
    let options: Value = try ConnectOptions.parse(call)
    let changed = try await review(call.resource, call.warnings) {
      AdmissionRequest(
        operation: .connect, resource: call.resource, subresource: call.info.subresource, namespace: call.namespace,
        name: call.info.name, object: options, user: call.user)
    }
    return changed ?? options
  }

  /// Runs both phases, for requests that have no steps between them.
  ///
  /// - Returns: the object as it is now; nil where nobody changed it.
  private func review(
    _ resource: ResourceDefinition, _ warnings: Warnings?, _ request: () -> AdmissionRequest
  ) async throws(StatusError) -> Value? {
    let changed = try await mutate(resource, warnings, request) { _ in }
    try await validate(resource, warnings) {
      var request = request()
      if let changed { request.object = changed }
      return request
    }
    return changed
  }
}

extension AdmissionRequest {
  /// A client's write to an object.
  ///
  /// - Parameters:
  ///   - object: null where it is to go.
  ///   - old: null where there is none yet.
  fileprivate init(
    _ object: Value, from old: Value, of resource: ResourceDefinition, _ subresource: String, in namespace: String,
    _ options: WriteOptions, by author: UserInfo
  ) {
    let operation = object.isNull ? Operation.delete : old.isNull ? .create : .update
    self.init(
      operation: operation, resource: resource, subresource: subresource, namespace: namespace,
      name: (old.isNull ? object : old)["metadata"]["name"].string ?? "", object: object, old: old,
      options: options.value(for: operation), isDryRun: options.isDryRun, user: author)
    if isOfNamespace { self.namespace = name }
    if object.isNull { return }
    // The pipeline writes these later, and has taken the version out.
    if resource.isNamespaced {
      self.object["metadata"].setDefault("namespace", to: Value(namespace))
    } else {
      self.object["metadata"].remove("namespace")
    }
    if !old.isNull { self.object["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"] }
  }
}

extension WriteOptions {
  /// As webhooks are told of them.
  fileprivate func value(for operation: AdmissionRequest.Operation) -> Value {
    // Admission knows no patches: a patch is an update, or a create if it makes the object.
    let kind: Value = operation == .create ? "CreateOptions" : operation == .update ? "UpdateOptions" : "DeleteOptions"
    var value: Value = ["kind": kind, "apiVersion": "meta.k8s.io/v1"]
    if isDryRun { value["dryRun"] = ["All"] }
    if namesManager { value["fieldManager"] = Value(fieldManager) }
    if namesValidation { value["fieldValidation"] = Value(fieldValidation.rawValue) }
    return value
  }
}

extension DeleteOptions {
  fileprivate func value(with options: WriteOptions) -> Value {
    var value = options.value(for: .delete)
    value["gracePeriodSeconds"] = gracePeriodSeconds.map(Value.integer) ?? .null
    if let orphansDependents {
      value["orphanDependents"] = .bool(orphansDependents)
    } else {
      value["propagationPolicy"] = Value(propagation?.rawValue)
    }
    value["preconditions"]["uid"] = Value(uid)
    value["preconditions"]["resourceVersion"] = Value(revision.map { String($0.rawValue) })
    return value
  }
}
