import HTTPServer
import KubeAPI
import Primitives

/// The subresource `scale`.
struct ScaleHandler: Sendable {
  let reader: ObjectReader
  let pipeline: WritePipeline
  let dynamicAdmission: DynamicAdmission
  let environment: ServerEnvironment

  /// An object with replicas, seen as a Scale.
  private func scale(of object: StoredObject, _ resource: ResourceDefinition) -> Value {
    resource.scale.view(of: resource.storage.served(object.value))
  }

  func get(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let answers = try Answers(call.request, now: environment.now)
    guard let object = try await reader.current(call) else { throw call.notFound }
    var resource = call.resource
    resource.printer = .scale
    return answers.value(scale(of: object, call.resource), of: resource)
  }

  /// Sets the number of replicas, by PUT of a Scale or by a patch of one.
  ///
  /// Who applies a Scale owns the object's replicas, under the subresource's name.
  func update(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let isPatch = call.info.verb == "patch"
    let options = try WriteOptions(
      call.request, kind: isPatch ? "PatchOptions" : "UpdateOptions")
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    guard let schema = SchemaCatalog.kubernetes.schema(for: Scale.kind) else {
      throw .internalError("no schema for Scale")
    }
    let patch = isPatch ? try Patch(call.request) : nil
    let isApplied = patch?.kind == .apply
    if isApplied { try options.requireManager() } else { try options.forbidForce() }
    let whole = isPatch ? nil : try RequestBody.parse(call.request, kind: Scale.kind).value
    let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
      let before = scale(of: old, call.resource)
      let wanted =
        isApplied ? patch?.value : try patch?.apply(to: before, schema: schema) ?? whole
      let decoded: Value
      do throws(SchemaError) { decoded = try schema.decode(wanted ?? nil).value } catch {
        throw .undecodable(Scale.kind, error.message)
      }
      if isApplied { try Self.checkKind(decoded) }
      let revision = try decoded.givenRevision()
      if let revision, revision != old.revision {
        throw .conflict(call.resource.groupResource, name: call.info.name)
      }
      var changed = before
      changed["spec"] = decoded["spec"]
      let replicas =
        try await dynamicAdmission.admit(changed, from: before, call, options)["spec"]["replicas"].integer ?? 0
      if replicas < 0 {
        throw .invalid(
          Scale.kind, name: call.info.name,
          [
            .invalid(
              FieldPath("spec.replicas"), .integer(replicas),
              "must be greater than or equal to 0")
          ])
      }
      var object = call.resource.current(call.resource.storage.served(old.value))
      if isApplied {
        let apply = ServerSideApply(
          schema: call.resource.schema, apiVersion: call.resource.kind.apiVersion,
          manager: options.fieldManager, subresource: "scale", isForced: options.force == true,
          now: environment.now())
        var configuration: Value = [:]
        call.resource.scale.set(replicas, in: &configuration)
        object = try apply.apply(configuration, to: object)
      } else {
        call.resource.scale.set(replicas, in: &object)
      }
      return try await pipeline.update(
        old, to: object, of: call.resource, subresource: "", recordedAs: "scale",
        isApplied: isApplied, options)
    }
    let object = try await reader.converter.served(written.object, as: call.resource)
    return answers.plain(scale(of: object, call.resource))
  }

  private static func checkKind(_ scale: Value) throws(StatusError) {
    guard scale["kind"].string == Scale.kind.kind, scale["apiVersion"].string == Scale.kind.apiVersion
    else {
      throw .badRequest(
        "a Scale of \(Scale.kind.apiVersion) is to be applied here, not \(scale["kind"]) of "
          + "\(scale["apiVersion"])")
    }
  }
}
