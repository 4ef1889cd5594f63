import ClusterSettings
import HTTPServer
import KubeAPI
import KubeSchema

/// The verbs delete and deletecollection.
struct DeleteHandler: Sendable {
  let reader: ObjectReader
  let lister: ObjectLister
  let deleter: ObjectDeleter
  let unsafeDeletion: UnsafeDeletion
  let plugins: Admission
  let environment: ServerEnvironment

  func delete(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let (deletion, options) = try self.options(of: call)
    let answers = try Answers(call.request, now: environment.now)
    try plugins.admitDelete(name: call.info.name, of: call.resource, isAlone: true)
    if try deletion.isUnsafe(in: reader.scheme().version) {
      return answers.plain(try await unsafeDeletion.delete(call, isDryRun: options.isDryRun))
    }
    let written = try await deleter.delete(key: call.key, name: call.info.name, of: call.resource, deletion, options)
    // A worker whose Node is gone still has its certificate, and a failed request may be repeated.
    if call.resource.isNode, !options.isDryRun, Self.endsMembership(call) {
      try await WorkerRevocations.revoke(call.info.name, reader, deleter.pipeline, now: environment.now())
    }
    guard let written else { throw call.notFound }
    switch written {
    case .stored(let object), .unchanged(let object):
      // Only `orphanDependents=false` gets 202. Other clients get 200, for backward compatibility. Source: Kubernetes'
      // DELETE handler.
      return try await answers.object(
        object, of: call.resource, convertedBy: reader.converter, status: deletion.expectsToWait ? 202 : 200)
    case .deleted(let object):
      if call.resource.strategy.answersDeletedObject {
        return try await answers.object(object, of: call.resource, convertedBy: reader.converter)
      }
      return answers.plain(
        .successStatus(
          name: call.info.name, group: call.resource.kind.group, kind: call.resource.plural,
          uid: object.uid))
    }
  }

  /// Whether `martlet remove`, or a worker's `martlet leave`, deletes the Node. Other clients delete only the object, as
  /// in Kubernetes.
  private static func endsMembership(_ call: ResourceCall) -> Bool {
    guard Names.subdomainProblems(call.info.name).isEmpty else { return false }
    if call.info.isLeaving { return call.user.nodeName == call.info.name }
    return call.request.fields["User-Agent"] == RevokedWorkers.userAgent
  }

  func deleteCollection(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let (deletion, options) = try self.options(of: call)
    let answers = try Answers(call.request, now: environment.now)
    _ = try deletion.isUnsafe(in: reader.scheme().version)
    let selection = try ListOptions(call.request.target, resource: call.resource, isWatch: false)
    let page = try await lister.page(call.resource, namespace: call.namespace, selection)
    var deleted: [StoredObject] = []
    for object in page.objects {
      try plugins.admitDelete(name: object.name, of: call.resource, isAlone: false)
      let written = try await deleter.delete(
        key: object.key, name: object.name, of: call.resource, deletion, options)
      // Kubernetes returns the objects as they were listed.
      if written != nil { deleted.append(object) }
    }
    let objects = try await reader.converter.served(deleted, as: call.resource)
    return ListStream.response(objects, call, metadata: page.metadata, answers)
  }

  private func options(
    of call: ResourceCall
  ) throws(StatusError) -> (deletion: DeleteOptions, options: WriteOptions) {
    var options = try WriteOptions(call, kind: "DeleteOptions")
    let deletion = try DeleteOptions(call.request, isCollection: call.info.name.isEmpty)
    if deletion.isDryRun { options.isDryRun = true }
    call.warnings.add(deletion.warnings(for: call.resource))
    return (deletion, options)
  }
}
