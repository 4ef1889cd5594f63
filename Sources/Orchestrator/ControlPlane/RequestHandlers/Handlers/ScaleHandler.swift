import HTTPServer
import KubeAPI
import KubeKinds
import KubeSchema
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
    return answers.value(scale(of: object, call.resource), printedBy: .scale)
  }

  /// Sets the number of replicas, by PUT of a Scale or by a patch of one.
  ///
  /// `ScaleOwners` says who owns the replicas afterwards.
  func update(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let isPatch = call.info.verb == "patch"
    let options = try WriteOptions(
      call.request, kind: isPatch ? "PatchOptions" : "UpdateOptions")
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    guard let schema = SchemaCatalog.kubernetes.schema(for: Scale.kind) else {
      throw .internalError("no schema for Scale")
    }
    let patch = isPatch ? try Patch(call.request) : nil
    let fields = FieldManager(
      manager: options.fieldManager, apiVersion: Scale.kind.apiVersion, subresource: "scale", shape: MergeShape(schema),
      unowned: UnownedFields(), versions: nil, now: environment.now())
    var configuration: AppliedConfiguration?
    if let patch, patch.kind == .apply {
      try options.requireManager()
      configuration = try AppliedConfiguration(patch, of: Scale.kind, fields.shape, options)
    } else {
      try options.forbidForce()
    }
    let whole: Value = isPatch ? .null : try RequestBody.value(of: call.request, kind: Scale.kind)
    let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
      let before = scale(of: old, call.resource)
      var object = call.resource.current(call.resource.storage.served(old.value))
      let owners = ScaleOwners(of: object, call.resource)
      var owned = before
      owned["metadata"]["managedFields"] = owners.ofScale
      let wanted: Value
      if let configuration {
        wanted = try await fields.apply(configuration.value, to: owned, isForced: options.force == true)
      } else {
        wanted = try patch?.apply(to: before, schema: schema) ?? whole
      }
      var decoded: Value
      do throws(SchemaError) { decoded = try schema.decode(wanted).value } catch {
        throw configuration?.refusal(error) ?? .undecodable(Scale.kind, error.message)
      }
      decoded["metadata"].setDefault("name", to: Value(call.info.name))
      try call.checkIdentity(of: &decoded)
      try call.checkUID(of: decoded, against: old)
      let revision = try decoded.givenRevision()
      if let revision, revision != old.revision {
        throw .conflict(call.resource.groupResource, name: call.info.name)
      }
      if call.resource.structure == nil {
        // A Scale's metadata isn't stored, but Kubernetes validates it for built-in kinds.
        decoded["metadata"]["namespace"] = before["metadata"]["namespace"]
        let errors: [FieldError] = MetadataValidation.validate(decoded, resource: call.resource, isNew: false)
        if !errors.isEmpty { throw .invalid(Scale.kind, name: call.info.name, errors) }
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
      let recorded =
        configuration == nil
        ? await fields.recordUpdate(from: owned, to: changed) : decoded["metadata"]["managedFields"]
      call.resource.scale.set(replicas, in: &object)
      object["metadata"]["managedFields"] = owners.ofObject(after: recorded)
      return try await pipeline.update(
        old, to: object, of: call.resource, subresource: "", isRecorded: true, options)
    }
    let object = try await reader.converter.served(written.object, as: call.resource)
    return answers.plain(scale(of: object, call.resource))
  }
}
