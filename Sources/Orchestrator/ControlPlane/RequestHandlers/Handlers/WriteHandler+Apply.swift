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
    var status: Int = 200
    let written = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
      if let revision, revision != old.revision { throw .conflict(resource.groupResource, name: call.info.name) }
      return try await pipeline.update(
        old, to: try await applied(to: resource.storage.served(old.value)), of: resource,
        subresource: call.info.subresource, isRecorded: true, options)
    } ifAbsent: { () async throws(StatusError) -> WriteResult? in
      guard call.info.subresource.isEmpty else { throw call.notFound }
      if let uid = configuration.value["metadata"]["uid"].string, !uid.isEmpty {
        throw .conflict(
          resource.groupResource, name: call.info.name,
          why: "uid mismatch: the provided object specified uid \(uid), and no existing object was found")
      }
      try await checkMayCreate(call)
      let created: WriteResult? = try await pipeline.createIfAbsent(applied(to: .null), call, options, isRecorded: true)
      if created != nil { status = 201 }
      return created
    }
    return try await answers.object(written.object, of: resource, convertedBy: reader.converter, status: status)
      .warning(configuration.warnings)
  }
}
