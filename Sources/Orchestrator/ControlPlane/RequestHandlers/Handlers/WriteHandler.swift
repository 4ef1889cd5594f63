import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

/// The verbs create, update and patch. They decode the request and hand an object to the `WritePipeline`.
final class WriteHandler: Sendable {
  let reader: ObjectReader
  let pipeline: WritePipeline
  let authorizer: NodeAuthorizer
  let environment: ServerEnvironment
  let pods = RecentTemplates<SentPod, RequestBody>()

  init(reader: ObjectReader, pipeline: WritePipeline, authorizer: NodeAuthorizer, environment: ServerEnvironment) {
    self.reader = reader
    self.pipeline = pipeline
    self.authorizer = authorizer
    self.environment = environment
  }

  struct SentPod: Equatable {
    let contentType: [String]
    /// Strict validation changes how YAML is read.
    let query: String
    let bytes: [UInt8]

    static func == (one: Self, other: Self) -> Bool {
      one.bytes.hasSameBytes(as: other.bytes) && one.contentType == other.contentType && one.query == other.query
    }
  }

  func create(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let options = try WriteOptions(call, kind: "CreateOptions")
    let answers = try Answers(call.request, now: environment.now)
    let body = try bodyToCreate(call)
    let warnings = try body.judge(options.fieldValidation) {
      .strict(call.resource.kind, unknown: $0, duplicates: $1)
    }
    let object = try await pipeline.create(
      body.value, of: call.resource, namespace: call.namespace, options)
    return try await answers.object(object, of: call.resource, convertedBy: reader.converter, status: 201)
      .warning(warnings)
  }

  private func bodyToCreate(_ call: ResourceCall) throws(StatusError) -> RequestBody {
    guard call.resource.isPod else { return try RequestBody(call.request, of: call.resource) }
    let sent = SentPod(
      contentType: call.request.fields.values(of: "Content-Type"), query: call.request.target.rawQuery,
      bytes: call.request.body)
    return try pods.result(
      for: sent, bytes: { _ in sent.bytes.count },
      compute: { () throws(StatusError) in try RequestBody(call.request, of: call.resource) })
  }

  func update(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    var options = try WriteOptions(call, kind: "UpdateOptions")
    let answers = try Answers(call.request, now: environment.now)
    let body = try RequestBody(call.request, of: call.resource)
    let warnings = try body.judge(options.fieldValidation) {
      .strict(call.resource.kind, unknown: $0, duplicates: $1)
    }
    var object = body.value
    try call.checkIdentity(of: &object)
    let revision = try body.value.givenRevision()
    options.isIdempotent = revision == nil
    var status: Int = 200
    let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
      if let revision, revision != old.revision {
        throw .conflict(call.resource.groupResource, name: call.info.name)
      }
      if revision == nil, !call.resource.strategy.allowsUnconditionalUpdate {
        // Kubernetes names the resource here, not the kind.
        throw .invalid(
          GroupVersionKind(call.resource.groupVersion, call.resource.plural), name: call.info.name,
          [.invalid(FieldPath("metadata.resourceVersion"), 0, "must be specified for an update")])
      }
      try call.checkUID(of: object, against: old)
      return try await pipeline.update(
        old, to: object, of: call.resource, subresource: call.info.subresource, options)
    } ifAbsent: { () async throws(StatusError) -> WriteResult? in
      guard call.resource.strategy.allowsCreateOnUpdate, call.info.subresource.isEmpty else { throw call.notFound }
      if let uid = object["metadata"]["uid"].string, !uid.isEmpty {
        throw .conflict(
          call.resource.groupResource, name: call.info.name,
          why: "Precondition failed: UID in precondition: \(uid), UID in object meta: ")
      }
      try await checkMayCreate(call)
      let created: WriteResult? = try await pipeline.createIfAbsent(body.value, call, options)
      if created != nil { status = 201 }
      return created
    }
    return try await answers.object(written.object, of: call.resource, convertedBy: reader.converter, status: status)
      .warning(warnings)
  }

  /// An update or apply that finds no object creates one, and needs the permission to create.
  func checkMayCreate(_ call: ResourceCall) async throws(StatusError) {
    var info = call.info
    info.verb = "create"
    guard let refusal = await authorizer.refusal(of: info, by: call.user) else { return }
    throw .forbidden(call.resource.groupResource, name: info.name, why: refusal)
  }
}

extension ResourceCall {
  /// A UID in a body is a precondition.
  func checkUID(of object: Value, against stored: StoredObject) throws(StatusError) {
    let uid = object["metadata"]["uid"].string ?? ""
    if !uid.isEmpty, uid != stored.uid { throw .uidPrecondition(uid, failedBy: stored, of: resource) }
  }

  /// Checks that an object names no other namespace than the URL, and gives it the URL's namespace, or none.
  func checkNamespace(of object: inout Value) throws(StatusError) {
    let namespace = object["metadata"]["namespace"].string ?? ""
    if resource.isNamespaced, !namespace.isEmpty, namespace != self.namespace {
      throw .badRequest("the namespace of the provided object does not match the namespace sent on the request")
    }
    if namespace != self.namespace {
      object["metadata"]["namespace"] = resource.isNamespaced ? Value(self.namespace) : .null
    }
  }

  /// Checks that an object is the one that the URL names, and gives it that namespace, or none.
  func checkIdentity(of object: inout Value) throws(StatusError) {
    try checkNamespace(of: &object)
    let name = object["metadata"]["name"].string ?? ""
    if name.hasSameBytes(as: info.name) { return }
    throw .badRequest(
      name.isEmpty
        ? "the name of the object (\(info.name) based on URL) was undeterminable: name must be provided"
        : "the name of the object (\(name)) does not match the name on the URL (\(info.name))")
  }
}
