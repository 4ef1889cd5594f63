import HTTPServer
import KubeAPI
import Primitives

extension WriteHandler {
  /// Server-side apply: merges a configuration into an object, or makes the object of it.
  func apply(
    _ patch: Patch, _ call: ResourceCall, _ options: WriteOptions, _ answers: Answers
  ) async throws(StatusError) -> HTTPResponse {
    try options.requireManager()
    for member in ["kind", "apiVersion"] where patch.value[member].isEmpty {
      throw .badRequest(
        "Object '\(member == "kind" ? "Kind" : "apiVersion")' is missing in "
          + "'\(patch.value.jsonString)'")
    }
    let apply = ServerSideApply(
      schema: call.resource.schema, apiVersion: call.resource.kind.apiVersion,
      manager: options.fieldManager, subresource: call.info.subresource,
      isForced: options.force == true, now: environment.now())
    func check(_ problems: [String]) throws(StatusError) {
      if !problems.isEmpty { throw .unappliable(problems, of: call.resource.kind, in: patch.value) }
    }
    // Of another kind the schema says nothing.
    if GroupVersionKind(of: patch.value) == call.resource.kind { try check(apply.problems(in: patch.value)) }
    let body = try RequestBody(patched: patch.value, by: patch, of: call.resource)
    try check(body.unknown.map { ".\($0): field not declared in schema" })
    let warnings = try body.judge(options.fieldValidation) {
      .strict(call.resource.kind, unknown: $0, duplicates: $1)
    }
    let configuration = try configuration(body.value, call)
    let revision = try configuration.givenRevision()
    func change() async throws(StatusError) -> HTTPResponse {
      let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
        if let revision, revision != old.revision {
          throw .conflict(call.resource.groupResource, name: call.info.name)
        }
        let live = call.resource.storage.served(old.value)
        return try await pipeline.update(
          old, to: try apply.apply(Self.settable(configuration, by: call), to: live), of: call.resource,
          subresource: call.info.subresource, isApplied: true, options)
      }
      return try await answers.object(written.object, of: call.resource, convertedBy: reader.converter)
        .warning(warnings)
    }
    do throws(StatusError) { return try await change() } catch  where error.reason == .notFound {
      guard call.info.subresource.isEmpty else { throw error }
      if let uid = configuration["metadata"]["uid"].string, !uid.isEmpty {
        throw .conflict(
          call.resource.groupResource, name: call.info.name,
          why: "uid mismatch: the provided object specified uid \(uid), and no existing object was "
            + "found")
      }
      try await checkMayCreate(call)
      // A kind without a status of its own may come with one, as nodes do.
      let made = call.resource.strategy.hasStatus ? Self.settable(configuration, by: call) : configuration
      do throws(StatusError) {
        let object = try await pipeline.create(
          apply.make(made), of: call.resource, namespace: call.namespace, options, isApplied: true)
        return try await answers.object(object, of: call.resource, convertedBy: reader.converter, status: 201)
          .warning(warnings)
      } catch  where error.reason == .alreadyExists {
        // Somebody else has made it meanwhile: theirs and this are merged.
        return try await change()
      }
    }
  }

  /// What of a configuration can be changed where it is applied. The rest is nobody's: it would conflict with those who
  /// write it.
  private static func settable(_ configuration: Value, by call: ResourceCall) -> Value {
    guard call.resource.subresource("status") != nil else { return configuration }
    var settable = configuration
    guard call.info.subresource == "status" else {
      settable["status"] = .null
      return settable
    }
    for member in configuration.members where !["apiVersion", "kind", "metadata", "status"].contains(member.key) {
      settable[member.key] = .null
    }
    for key in call.resource.strategy.metadataFixedInStatus { settable["metadata"][key] = .null }
    return settable
  }

  /// Checks that a configuration is of the object that the request names, and fills in which one that is.
  private func configuration(_ value: Value, _ call: ResourceCall) throws(StatusError) -> Value {
    var configuration = value
    if !value["metadata"]["managedFields"].isNull {
      throw .badRequest("metadata.managedFields must be nil")
    }
    for (name, wanted) in [("name", call.info.name), ("namespace", call.namespace)] {
      let given = value["metadata"][name].string ?? ""
      guard given.isEmpty || given == wanted else {
        throw .badRequest(
          "the \(name) of the object (\(given)) does not match the \(name) on the URL (\(wanted))")
      }
      if !wanted.isEmpty { configuration["metadata"][name] = Value(wanted) }
    }
    return configuration
  }
}
