import KubeAPI
import Primitives

// The steps of a write that need nothing but the object, in the order in which a server takes them:
//
//   create: decode → applyDefaults → (admission) → prepareForCreate → validate
//   update: decode → applyDefaults → (admission) → prepareForUpdate → validateUpdate

extension ResourceDefinition {
  /// Brings a client's object into the schema's form and checks that it is of this kind. A missing
  /// `apiVersion` or `kind` is filled in.
  ///
  /// - Parameter refusal: what to answer for a value of a wrong type; 400 unless something else is said.
  /// - Throws: 400 for an object of another kind, and `refusal`.
  public func decode(
    _ value: Value, refusal: ((SchemaError) -> StatusError)? = nil
  ) throws(StatusError) -> Schema.Decoded {
    guard case .object = value else {
      throw .badRequest(
        "the object provided is unrecognized (must be of type \(kind.kind)): couldn't get "
          + "version/kind; json parse error: json: cannot unmarshal \(value.jsonTypeName) into Go "
          + "value of type struct")
    }
    var value = value
    let claimedVersion = value["apiVersion"].string ?? ""
    let claimedKind = value["kind"].string ?? ""
    if !claimedVersion.isEmpty, claimedVersion != apiVersion {
      throw .badRequest(
        "the API version in the data (\(claimedVersion)) does not match the expected API version "
          + "(\(kind.apiVersion))")
    }
    if !claimedKind.isEmpty, claimedKind != kind.kind {
      // Kubernetes decodes a custom resource of any kind, and leaves the refusal to validation.
      guard structure == nil else {
        throw .invalid(
          GroupVersionKind(group: kind.group, version: kind.version, kind: claimedKind),
          name: value["metadata"]["name"].string ?? "",
          [.invalid(FieldPath("kind"), Value(claimedKind), "must be \(kind.kind)")])
      }
      throw .badRequest(
        "\(claimedKind) in version \(quoted(kind.version)) cannot be handled as a \(kind.kind): "
          + "the object is not a \(kind.kind)")
    }
    if claimedVersion.isEmpty || claimedKind.isEmpty {
      // Kubernetes puts them in front; keep that for whoever reads the bytes.
      var object = Value.Object([
        ("kind", Value(kind.kind)), ("apiVersion", Value(apiVersion)),
      ])
      for member in value.members where member.key != "kind" && member.key != "apiVersion" {
        object.set(member.key, to: member.value)
      }
      value = .object(object)
    }
    do {
      if let structure { return try structure.decode(value) }
      return try schema.decode(value, at: version)
    } catch {
      throw refusal?(error) ?? .undecodable(kind, error.message)
    }
  }

  /// Fills in documented defaults. Applying them twice changes nothing.
  ///
  /// It stops once it has added `Value.Limits.requestBytes`. `Value.checkGrowth` refuses such an object.
  public func applyDefaults(_ object: inout Value) {
    if schema.catalog === SchemaCatalog.kubernetes {
      if !object.has("spec"), schema.field("spec") != nil { object["spec"] = [:] }
      guard SchemaDefaults.kubernetes.apply(to: &object, schema: schema) else { return }
    }
    strategy.applyDefaults(&object)
  }

  /// A stored object in the form that it would get today.
  public func current(_ object: Value) -> Value {
    if structure != nil { return object }
    var object = object
    if !object.has("spec"), schema.field("spec") != nil { object["spec"] = [:] }
    var current = schema.current(object)
    strategy.applyDefaults(&current)
    return current
  }

  /// What a server decides about a new object.
  public struct Creation: Sendable {
    /// The namespace of the request; empty for resources without.
    public var namespace: String
    public var uid: String
    public var now: Timestamp
    /// Makes the end of a generated name.
    public var random: RandomSource

    public init(namespace: String, uid: String, now: Timestamp, random: RandomSource) {
      self.namespace = namespace
      self.uid = uid
      self.now = now
      self.random = random
    }
  }

  /// Sets what belongs to the server in a new object: identity, creation time, generation, an empty
  /// status, a generated name.
  ///
  /// - Throws: 400 if the object names another namespace than the request, or a resourceVersion; 413 if it has
  ///   grown too large.
  public func prepareForCreate(
    _ object: inout Value, _ creation: Creation
  ) throws(StatusError) {
    try checkNamespace(&object, creation.namespace)
    if object["metadata"]["resourceVersion"].string.map({ !$0.isEmpty }) ?? false {
      throw .badRequest("resourceVersion should not be set on objects to be created")
    }
    for key in ["deletionTimestamp", "deletionGracePeriodSeconds", "generation", "selfLink"] {
      object["metadata"].remove(key)
    }
    let prefix = object["metadata"]["generateName"].string ?? ""
    if !prefix.isEmpty, object["metadata"]["name"].isEmpty {
      var random = creation.random
      object["metadata"]["name"] = Value(Names.generated(from: prefix, random: &random))
    }
    object["metadata"]["uid"] = Value(creation.uid)
    object["metadata"]["creationTimestamp"] = Value(creation.now)
    dropGatedFields(from: &object)
    strategy.fillTimes(&object, from: .null, now: creation.now)
    try strategy.prepareForCreate(&object)
    completeStatus(&object)
  }

  /// Removes the fields that this version has turned off.
  public func dropGatedFields(from object: inout Value) { gated?.drop(from: &object, old: .null) }

  /// Fills in the numbers and flags of a status that Kubernetes always tells, zero or not: typed clients insist on them.
  private func completeStatus(_ object: inout Value) {
    guard structure == nil, case .object = object["status"], let field = schema.field("status"),
      let status = schema.nested(field.type)
    else { return }
    // The schema calls this one optional.
    if kind.kind == "StatefulSet" { object["status"].setDefault("availableReplicas", to: 0) }
    for field in status.type.fields where field.isRequired {
      switch field.type {
      case .int32, .int64: object["status"].setDefault(field.name, to: 0)
      case .bool: object["status"].setDefault(field.name, to: false)
      default: break
      }
    }
  }

  /// Carries over from `old` what an update can't change, and counts the generation.
  ///
  /// - Parameter subresource: `status` for a write of the status; nil for the object itself.
  public func prepareForUpdate(
    _ object: inout Value, from old: Value, subresource: String? = nil, now: Timestamp? = nil
  ) {
    let before = old["metadata"]
    object["metadata"]["generation"] = before["generation"]
    if object["metadata"]["uid"].isEmpty { object["metadata"]["uid"] = before["uid"] }
    object["metadata"]["creationTimestamp"] = before["creationTimestamp"]
    object["metadata"].remove("selfLink")
    for key in ["name", "namespace"] where object["metadata"][key].isEmpty {
      object["metadata"][key] = before[key]
    }
    // A deletion can't be undone. Validation refuses an update that starts one, or changes its grace period.
    if let time: Value = before.find("deletionTimestamp") { object["metadata"]["deletionTimestamp"] = time }
    if let grace: Value = before.find("deletionGracePeriodSeconds") {
      object["metadata"].setDefault("deletionGracePeriodSeconds", to: grace)
    }
    gated?.drop(from: &object, old: old)
    if let now { strategy.fillTimes(&object, from: old, now: now) }
    switch subresource {
    case nil: strategy.prepareForUpdate(&object, from: old)
    case "status": strategy.prepareForStatusUpdate(&object, from: old)
    case let name?: strategy.prepareForUpdate(&object, from: old, subresource: name)
    }
    completeStatus(&object)
  }

  private func checkNamespace(_ object: inout Value, _ namespace: String) throws(StatusError) {
    guard isNamespaced else {
      object["metadata"].remove("namespace")
      return
    }
    let own = object["metadata"]["namespace"].string ?? ""
    if !own.isEmpty, own != namespace {
      throw .badRequest(
        "the namespace of the provided object does not match the namespace sent on the request")
    }
    object["metadata"]["namespace"] = Value(namespace)
  }

  // MARK: Validation

  /// - Throws: 422 with every problem of a new object.
  public func validate(_ object: Value) throws(StatusError) { try validate(object, by: strategy) }

  package func validate(_ object: Value, by strategy: any ResourceStrategy) throws(StatusError) {
    try report(
      MetadataValidation.validate(object, resource: self) + strategy.validate(object), object)
  }

  /// - Parameter warn: gets the warnings for the client.
  /// - Throws: 422 with every problem of a changed object.
  public func validateUpdate(
    _ object: Value, from old: Value, subresource: String? = nil, warn: ([String]) -> Void = { _ in }
  ) throws(StatusError) {
    let metadata = MetadataValidation.validateUpdate(object, from: old, resource: self)
    if structure != nil, let custom = strategy as? CustomResourceStrategy {
      let errors: [FieldError] = custom.validate(object, from: old, isStatusOnly: subresource != nil, warn: warn)
      return try report(metadata + errors, object)
    }
    func problems(from old: Value) -> [FieldError] {
      subresource != nil ? strategy.validateStatusUpdate(object, from: old) : strategy.validateUpdate(object, from: old)
    }
    var errors = problems(from: old)
    if !errors.isEmpty {
      // An earlier release may have stored the object in another form, and by fewer rules. What the stored object
      // already has wrong doesn't stop an update: else nobody could scale it or remove its finalizers.
      let old = subresource == nil ? current(old) : old
      errors = problems(from: old).tolerating(strategy.validate(old))
      if subresource != nil { errors = errors.tolerating(strategy.validateStatusUpdate(old, from: old)) }
      if version.has(.sysAdminEscalationRatcheting), Self.addsSysAdminWithoutEscalation(old) {
        errors.removeAll { $0.detail.hasSuffix("`capabilities.Add` CAP_SYS_ADMIN") }
      }
    }
    try report(metadata + errors, object)
  }

  /// Whether a container adds CAP_SYS_ADMIN and doesn't ask for privilege escalation. An update of such a pod or
  /// template may combine that capability with `allowPrivilegeEscalation: false`.
  private static func addsSysAdminWithoutEscalation(_ value: Value) -> Bool {
    let security: Value = value["securityContext"]
    return security["allowPrivilegeEscalation"] != true
      && security["capabilities"]["add"].strings.contains("CAP_SYS_ADMIN")
      || (value.array ?? value.members.map(\.value)).contains(where: addsSysAdminWithoutEscalation)
  }

  private func report(_ errors: [FieldError], _ object: Value) throws(StatusError) {
    if errors.isEmpty { return }
    throw .invalid(kind, name: object["metadata"]["name"].string ?? "", errors)
  }
}

extension StatusError {
  /// 400 for an object that can't be read as its kind; `why` is a schema error or a strict one.
  public static func undecodable(_ kind: GroupVersionKind, _ why: String) -> StatusError {
    .badRequest(
      "\(kind.kind) in version \(quoted(kind.version)) cannot be handled as a \(kind.kind): \(why)")
  }

  /// 400 for unknown and duplicate fields, where the client asked for strict validation.
  public static func strict(
    _ kind: GroupVersionKind, unknown: [String], duplicates: [String]
  ) -> StatusError {
    .undecodable(kind, strictMessage(unknown: unknown, duplicates: duplicates))
  }

  /// 500 for a configuration to apply in which it can't be told what is whose, however lenient a client wants to be.
  /// The code is Kubernetes', too.
  ///
  /// - Parameter problems: each with its path: `.spec.foo: field not declared in schema`.
  public static func unappliable(
    _ problems: [String], of kind: GroupVersionKind, in configuration: Value
  ) -> StatusError {
    let name = configuration["metadata"]["name"].string ?? ""
    let namespace = configuration["metadata"]["namespace"].string ?? ""
    let text = problems.count == 1 ? problems[0] : "errors:\n  " + problems.joined(separator: "\n  ")
    return StatusError(
      code: 500, reason: .unknown,
      message: "failed to create typed patch object (\(namespace)/\(name); \(kind.group)/\(kind.version), "
        + "Kind=\(kind.kind)): \(text)")
  }

  /// 422 for a patch whose result can't be read as its kind; `why` is a schema error or a strict one.
  ///
  /// - Parameters:
  ///   - patch: a strategic merge patch is shown itself, of others the result.
  ///   - result: the object that it made.
  public static func unusable(
    _ patch: Value, _ kind: PatchKind, result: Value, _ why: String
  ) -> StatusError {
    let shown = kind == .strategic ? patch.goText : result.jsonString
    return .invalid(
      GroupVersionKind(group: "", version: "", kind: ""), name: "",
      [.invalid(FieldPath("patch"), .string(shown), why)])
  }

  /// `strict decoding error: unknown field "spec.replikas"`.
  public static func strictMessage(unknown: [String], duplicates: [String]) -> String {
    "strict decoding error: "
      + strictProblems(unknown: unknown, duplicates: duplicates)
      .joined(separator: ", ")
  }

  /// One text for each unknown or duplicate field: what a `Warning` header says of it.
  public static func strictProblems(unknown: [String], duplicates: [String]) -> [String] {
    unknown.map { "unknown field \(quoted($0))" }
      + duplicates.map { "duplicate field \(quoted($0))" }
  }

  /// 400 for a body that is not JSON.
  public static func unparsable(_ kind: GroupVersionKind, _ error: JSONError) -> StatusError {
    .badRequest(
      "the object provided is unrecognized (must be of type \(kind.kind)): couldn't get "
        + "version/kind; json parse error: \(error.message)")
  }
}

extension Names {
  /// What the ends of generated names are made of: no vowels, no look-alikes.
  private static let suffixAlphabet = Array("bcdfghjklmnpqrstvwxz2456789")
  private static let suffixLength = 5

  /// `prefix` with five random characters after it, cut to fit a DNS label.
  public static func generated(from prefix: String, random: inout RandomSource) -> String {
    var name = String(prefix.prefix(labelLength - suffixLength))
    for _ in 0..<suffixLength {
      name.append(suffixAlphabet[Int(random.below(UInt64(suffixAlphabet.count)))])
    }
    return name
  }
}
