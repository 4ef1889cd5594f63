import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

extension WriteHandler {
  /// Server-side apply: merges a configuration into an object, or creates the object from it.
  func apply(
    _ patch: Patch, _ call: ResourceCall, _ options: WriteOptions, _ answers: Answers
  ) async throws(StatusError) -> HTTPResponse {
    try options.requireManager()
    let resource = call.resource
    let fields = FieldManager(
      of: resource, subresource: call.info.subresource, manager: options.fieldManager, reader: reader,
      now: environment.now())
    let configuration = try AppliedConfiguration(patch, of: resource.kind, fields.shape, options)
    func applied(to live: Value) async throws(StatusError) -> Value {
      let merged = try await fields.apply(configuration.value, to: live, isForced: options.force == true)
      var object = try configuration.decode(merged, of: resource)
      try call.checkIdentity(of: &object)
      return object
    }
    let revision = try configuration.value.givenRevision()
    func change() async throws(StatusError) -> HTTPResponse {
      let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
        if let revision, revision != old.revision { throw .conflict(resource.groupResource, name: call.info.name) }
        return try await pipeline.update(
          old, to: try await applied(to: resource.storage.served(old.value)), of: resource,
          subresource: call.info.subresource, isRecorded: true, options)
      }
      return try await answers.object(written.object, of: resource, convertedBy: reader.converter)
        .warning(configuration.warnings)
    }
    do throws(StatusError) { return try await change() } catch  where error.reason == .notFound {
      guard call.info.subresource.isEmpty else { throw error }
      if let uid = configuration.value["metadata"]["uid"].string, !uid.isEmpty {
        throw .conflict(
          resource.groupResource, name: call.info.name,
          why: "uid mismatch: the provided object specified uid \(uid), and no existing object was found")
      }
      try await checkMayCreate(call)
      var made = try await applied(to: .null)
      made["metadata"]["resourceVersion"] = .null
      do throws(StatusError) {
        let object = try await pipeline.create(made, of: resource, namespace: call.namespace, options, isRecorded: true)
        return try await answers.object(object, of: resource, convertedBy: reader.converter, status: 201)
          .warning(configuration.warnings)
      } catch  where error.reason == .alreadyExists {
        // Another client has created the object in the meantime, so merge the configuration into that object.
        return try await change()
      }
    }
  }
}
