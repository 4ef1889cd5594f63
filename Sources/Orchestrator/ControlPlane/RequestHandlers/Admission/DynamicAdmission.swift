import HTTPServer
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

  /// Whether a webhook's rules match updates of a resource.
  func hasWebhooks(forUpdatesOf resource: ResourceDefinition, subresource: String) -> Bool {
    webhooks.concern(updatesOf: resource, subresource: subresource)
  }

  /// Applies mutating policies and calls the mutating webhooks.
  ///
  /// - Returns: the changed object; nil where nobody changed it.
  func mutate(_ object: Value, from old: Value, _ write: WriteRequest) async throws(StatusError) -> Value? {
    guard let author = write.options.author else { return nil }
    return try await mutate(write.resource, write.options.warnings) {
      AdmissionRequest(
        object, from: old, of: write.resource, write.subresource, in: write.namespace, write.options, by: author)
    } complete: { (object) async throws(StatusError) in
      guard write.isCreate else { return }
      try await plugins.mutate(&object, of: write.resource, namespace: write.namespace, random: random)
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
        .null, from: resource.storage.served(old.value), of: resource, "", in: old.namespace, options, by: author)
      request.options = deletion.value(with: options)
      return request
    }
  }

  // MARK: Subresources

  /// Admits the body of a subresource that has a kind of its own: Binding, Eviction, Scale, TokenRequest.
  func admit(
    _ object: Value, from old: Value = .null, _ call: ResourceCall, _ options: WriteOptions
  ) async throws(StatusError) -> Value {
    let operation = old.isNull ? AdmissionRequest.Operation.create : .update
    let changed = try await review(call.resource, call.warnings) {
      AdmissionRequest(
        operation: operation, resource: call.resource, subresource: call.info.subresource, namespace: call.namespace,
        name: call.info.name, object: object, old: old, options: options.value(for: operation),
        isDryRun: options.isDryRun, user: call.user)
    }
    return changed ?? object
  }

  /// Admits exec, attach, port-forward and proxy.
  func admitConnect(_ call: ResourceCall) async throws(StatusError) {
    _ = try await review(call.resource, call.warnings) {
      AdmissionRequest(
        operation: .connect, resource: call.resource, subresource: call.info.subresource, namespace: call.namespace,
        name: call.info.name, object: Self.connectionOptions(call), user: call.user)
    }
  }

  /// The object that a connection's query stands for, such as `PodExecOptions`.
  private static func connectionOptions(_ call: ResourceCall) -> Value {
    let (target, kind) = (call.request.target, call.resource.subresource(call.info.subresource)?.kind)
    var options: Value = ["kind": Value(kind?.kind), "apiVersion": Value(kind?.apiVersion)]
    if call.info.subresource == "proxy" {
      options["path"] = Value("/" + call.info.rest.joined(separator: "/"))
      return options
    }
    for name in ["stdin", "stdout", "stderr", "tty"] where target.isTrue(name) { options[name] = true }
    options["container"] = Value(target.value(of: "container"))
    let (command, ports) = (target.values(of: "command"), target.values(of: "ports"))
    if !command.isEmpty { options["command"] = Value(command) }
    if !ports.isEmpty { options["ports"] = .array(ports.compactMap { Int64($0) }.map(Value.integer)) }
    return options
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
    if resource.isNamespaced { self.object["metadata"].setDefault("namespace", to: Value(namespace)) }
    self.object["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"]
  }
}

extension WriteOptions {
  /// As webhooks are told of them.
  fileprivate func value(for operation: AdmissionRequest.Operation) -> Value {
    // A PUT or an apply may make an object.
    var value: Value = [
      "kind": operation == .create ? "CreateOptions" : Value(kind), "apiVersion": "meta.k8s.io/v1",
    ]
    if isDryRun { value["dryRun"] = ["All"] }
    if namesManager { value["fieldManager"] = Value(fieldManager) }
    if fieldValidation != .warn { value["fieldValidation"] = Value(fieldValidation.rawValue) }
    if operation == .update, let force { value["force"] = .bool(force) }
    return value
  }
}

extension DeleteOptions {
  fileprivate func value(with options: WriteOptions) -> Value {
    var value = options.value(for: .delete)
    value["gracePeriodSeconds"] = gracePeriodSeconds.map(Value.integer) ?? .null
    value["propagationPolicy"] = Value(propagation?.rawValue)
    value["preconditions"]["uid"] = Value(uid)
    value["preconditions"]["resourceVersion"] = Value(revision.map { String($0.rawValue) })
    return value
  }
}
