import KubeAPI
import KubeKinds
import KubeSchema

/// What a client asks for, as webhooks are told of it: a write, or a connection to something.
struct AdmissionRequest: Sendable {
  enum Operation: String, Sendable {
    case create = "CREATE"
    case update = "UPDATE"
    case delete = "DELETE"
    /// Exec, attach, port-forward and proxy.
    case connect = "CONNECT"
  }

  var operation: Operation
  /// In the version that the client speaks.
  var resource: ResourceDefinition
  /// Empty for the resource itself.
  var subresource = ""
  /// Of a Namespace it is its own name; empty for everything else without a namespace.
  var namespace: String
  /// Empty while the server has still to make one.
  var name: String
  /// What the client sends; null for a deletion.
  var object: Value = .null
  /// What is there; null where nothing is.
  var old: Value = .null
  /// The operation's options, such as `CreateOptions`.
  var options: Value = .null
  var isDryRun = false
  var user: UserInfo
  /// A deletecollection names no object, so `request.name` is absent. Rules with `resourceNames` still match `name`.
  var isOfCollection: Bool = false

  var isOfNamespace: Bool { resource.groupResource == Self.namespaces }

  private static let namespaces = GroupResource(group: "", resource: "namespaces")

  // MARK: Versions

  /// What the object is: at most subresources the resource's own kind, else a Scale, a Binding and the like.
  private func kind(in version: ResourceDefinition) -> GroupVersionKind {
    version.subresource(subresource)?.kind ?? version.kind
  }

  /// One of this request's objects as another version of the resource has it.
  private func converted(
    _ object: Value, from version: ResourceDefinition, to other: ResourceDefinition
  ) -> Value {
    if object.isNull || version.kind == other.kind || kind(in: version) != version.kind {
      return object
    }
    return other.storage.served(version.storage.stored(object))
  }

  // MARK: Changes

  /// Changes the object as a webhook wants it.
  ///
  /// - Parameter version: the one that the webhook was shown.
  /// - Returns: whether the object is another one now.
  /// - Throws: 500 for a patch that doesn't fit, or that leaves no object of the kind.
  mutating func apply(
    _ patch: Value, by webhook: String, in version: ResourceDefinition
  ) throws(StatusError) -> Bool {
    if patch == [] { return false }
    guard operation != .delete else {
      throw .internalError(
        "admission webhook \(quoted(webhook)) attempted to modify the object, which is not supported for this "
          + "operation")
    }
    let changed: Value
    do throws(PatchError) {
      changed = try JSONPatch.apply(patch, to: converted(object, from: resource, to: version))
    } catch {
      throw .internalError(error.message)
    }
    return try replaceObject(by: changed, in: version)
  }

  /// Takes what a webhook or a policy made of the object: drops what the kind doesn't know, and fills in defaults.
  ///
  /// - Parameter isStrict: unknown fields of built-in kinds are an error.
  /// - Returns: whether the object is another one now.
  /// - Throws: 500 for what is no object of the kind, 413 for one that has become too large.
  mutating func replaceObject(
    by changed: Value, in version: ResourceDefinition, isStrict: Bool = false
  ) throws(StatusError) -> Bool {
    if operation == .connect {
      let options: Value = try ConnectOptions.decode(changed, from: object, of: subresource, isStrict: isStrict)
      defer { object = options }
      return options != object
    }
    let form = form(in: version)
    var decoded: Schema.Decoded
    do throws(StatusError) { decoded = try form.decode(changed) { .badRequest($0.message) } } catch {
      throw .internalError(error.message)
    }
    if isStrict, form.schema.catalog === SchemaCatalog.kubernetes, !decoded.unknownFields.isEmpty {
      throw .internalError(StatusError.strictMessage(unknown: decoded.unknownFields, duplicates: []))
    }
    form.applyDefaults(&decoded.value)
    try decoded.value.checkGrowth("after a mutating policy or webhook")
    let before = object
    object = converted(decoded.value, from: version, to: resource)
    return object != before
  }

  /// What the object is read and merged by: the resource, or a definition of a subresource's own kind.
  func form(in version: ResourceDefinition) -> ResourceDefinition {
    let kind = kind(in: version)
    guard kind != version.kind, let schema = SchemaCatalog.kubernetes.schema(for: kind) else { return version }
    return ResourceDefinition(kind: kind, plural: version.plural, isNamespaced: version.isNamespaced, schema: schema)
  }

  // MARK: The question

  /// Who wants what, without the objects. Source: Kubernetes, "Dynamic Admission Control", webhook request.
  private func description(in version: ResourceDefinition) -> Value {
    var request: Value = [
      "kind": Self.names(of: kind(in: version)), "resource": Self.names(of: version),
      "requestKind": Self.names(of: kind(in: resource)),
      "requestResource": Self.names(of: resource),
      "operation": Value(operation.rawValue), "userInfo": user.value, "dryRun": Value(isDryRun),
      "options": options,
    ]
    for (field, text) in [
      ("subResource", subresource), ("requestSubResource", subresource), ("name", isOfCollection ? "" : name),
      ("namespace", namespace),
    ] where !text.isEmpty {
      request[field] = Value(text)
    }
    return request
  }

  /// The question to a webhook.
  ///
  /// - Parameter version: the one in which the webhook wants to see the request.
  func review(uid: String, in version: ResourceDefinition, as review: ReviewVersion = .v1) -> Value {
    var request = description(in: version).object ?? Value.Object()
    request.set("uid", to: Value(uid))
    // Both are always there, null where there is no such object: webhooks look at them without asking.
    request.set("object", to: converted(object, from: resource, to: version))
    request.set("oldObject", to: converted(old, from: resource, to: version))
    return [
      "kind": Value(review.kind.kind), "apiVersion": Value(review.kind.apiVersion),
      "request": .object(request),
    ]
  }

  /// The request as expressions see it.
  ///
  /// - Parameter authorizer: for those that ask what the user may do.
  func facts(in version: ResourceDefinition, _ authorizer: any Authorizer) -> AdmissionFacts {
    AdmissionFacts(
      object: converted(object, from: resource, to: version),
      old: converted(old, from: resource, to: version), request: description(in: version)
    ) { [user] question in authorizer.refusal(of: RequestInfo(question), by: question.subject(or: user)) }
  }

  /// Lets authorization webhooks answer what expressions ask. An expression can't wait, so `evaluate` is tried until
  /// it asks nothing new. Without webhooks the facts stay as they are.
  func answering(
    _ facts: AdmissionFacts, by authorizer: any Authorizer, _ evaluate: (AdmissionFacts) -> Void
  ) async -> AdmissionFacts {
    guard authorizer.chain != nil else { return facts }
    var facts = facts
    var answers: [(question: AccessQuestion, refusal: String?)] = []
    while true {
      let unanswered = Replaceable<AccessQuestion>()
      facts.check = { [answers] question in
        if let known = answers.first(where: { $0.question == question }) { return known.refusal }
        if !unanswered.isSet { unanswered.replace(by: question) }
        return "too many authorization checks"
      }
      evaluate(facts)
      guard let next = unanswered.current, answers.count < Self.mostAccessQuestions else { return facts }
      answers.append((next, await authorizer.finalRefusal(of: RequestInfo(next), by: next.subject(or: user))))
    }
  }

  /// More than the cost budgets of one policy pay for.
  private static let mostAccessQuestions: Int = 100

  private static func names(of kind: GroupVersionKind) -> Value {
    ["group": Value(kind.group), "version": Value(kind.version), "kind": Value(kind.kind)]
  }

  private static func names(of resource: ResourceDefinition) -> Value {
    [
      "group": Value(resource.kind.group), "version": Value(resource.kind.version),
      "resource": Value(resource.plural),
    ]
  }
}

extension ResourceDefinition {
  /// Whether the resource is a TokenReview, an access review or the like.
  var isReview: Bool { !isStored && (kind.group == "authentication.k8s.io" || kind.group == "authorization.k8s.io") }

  /// A broken webhook must not block the reviews by which other servers check their clients.
  var isExemptFromWebhooks: Bool { isReview && version.has(.excludeAdmissionWebhookVirtualResources) }

  /// A broken policy must block neither its own removal nor the reviews by which other servers check their clients.
  var isExemptFromPolicies: Bool {
    isReview || kind.group == Self.webhookGroup && !plural.hasSuffix("webhookconfigurations")
  }
}

extension AccessQuestion {
  fileprivate func subject(or user: UserInfo) -> UserInfo {
    serviceAccount.name.isEmpty ? user : UserInfo(serviceAccount: serviceAccount.name, in: serviceAccount.namespace)
  }
}

extension RequestInfo {
  /// A request that an expression asks about.
  fileprivate init(_ question: AccessQuestion) {
    self.init(path: question.path ?? "", verb: question.verb)
    if question.path != nil { return }
    isResource = true
    (group, resource, subresource) = (question.group, question.resource, question.subresource)
    (namespace, name) = (question.namespace, question.name)
  }
}
