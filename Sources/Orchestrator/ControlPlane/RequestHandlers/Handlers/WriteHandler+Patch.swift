import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

extension WriteHandler {
  /// Applies a patch to the newest object, again if that changed meanwhile.
  func patch(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    var options = try WriteOptions(call, kind: "PatchOptions")
    let answers = try Answers(call.request, now: environment.now)
    let patch = try Patch(call.request)
    options.isIdempotent = patch.kind != .json && patch.value["metadata"]["resourceVersion"].isEmpty
    if patch.kind == .apply { return try await apply(patch, call, options, answers) }
    try options.forbidForce()
    if patch.kind == .strategic, call.resource.structure != nil {
      // Strategic merge patch needs merge keys, which only built-in kinds have.
      throw .unsupportedMediaType(Patch.kinds.filter { $0 != .strategic }.map(\.rawValue))
    }
    var warnings: [String] = []
    let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
      let before = call.resource.storage.served(old.value)
      let patched = try patch.apply(to: before, schema: call.resource.schema)
      let body = try RequestBody(
        patched: patched, by: patch, of: call.resource, from: before, subresource: call.info.subresource)
      warnings = try body.judge(options.fieldValidation) {
        patch.refusal(of: patched, StatusError.strictMessage(unknown: $0, duplicates: $1))
      }
      // A patch that names a resourceVersion is meant for that version only.
      if let revision = try body.value.givenRevision(), revision != old.revision {
        throw .conflict(call.resource.groupResource, name: call.info.name)
      }
      var object = body.value
      try call.checkIdentity(of: &object)
      // Decoding drops an empty list, but this one clears the managers.
      if patched["metadata"]["managedFields"] == [] { object["metadata"]["managedFields"] = [[:]] }
      return try await pipeline.update(
        old, to: object, of: call.resource, subresource: call.info.subresource, options)
    }
    return try await answers.object(written.object, of: call.resource, convertedBy: reader.converter).warning(warnings)
  }
}
