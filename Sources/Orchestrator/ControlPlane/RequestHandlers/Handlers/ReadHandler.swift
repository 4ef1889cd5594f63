import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema
import Primitives

/// The verbs get and list.
struct ReadHandler: Sendable {
  let reader: ObjectReader
  let lister: ObjectLister
  let environment: ServerEnvironment

  func get(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let answers = try Answers(call.request, now: environment.now)
    let object: StoredObject?
    switch try await revisionAsked(call) {
    case nil:
      object = try await reader.current(call)
    case let revision?:
      try await reader.waitForCache(revision)
      let cached = reader.cache.get(key: call.key, prefix: call.resource.storageKeyPrefix())
      guard let cached else {
        try reader.cache.checkDecrypted(
          prefix: call.resource.storageKeyPrefix(), namespace: call.namespace, name: call.info.name)
        throw call.notFound
      }
      object = try await reader.converter.served(cached, as: call.resource)
    }
    guard let object else { throw call.notFound }
    return answers.object(object, of: call.resource)
  }

  private func revisionAsked(_ call: ResourceCall) async throws(StatusError) -> Revision? {
    guard let text = call.request.target.value(of: "resourceVersion"), !text.isEmpty else {
      return nil
    }
    guard let number = Int64(text), number >= 0 else {
      throw .badRequest("Invalid value: \(quoted(text)): invalid resource version")
    }
    return Revision(number)
  }

  func list(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    var options = try ListOptions(call.request.target, resource: call.resource, isWatch: false)
    // Informers start with a list at revision 0. Serve it from the cache in one page, since further pages would come
    // from the store.
    if options.revision == .zero, options.continuation == nil { options.limit = nil }
    let filter: NodeReadFilter? = NodeReadFilter(call)
    // A continue token would name an object that the filter leaves out.
    if filter != nil { options.limit = nil }
    let answers = try Answers(call.request, now: environment.now)
    let page: ObjectLister.Page
    do throws(StatusError) {
      page = try await lister.page(call.resource, namespace: call.namespace, options)
    } catch {
      guard error.reason == .expired, var token = options.continuation else { throw error }
      // The error message promises a new token. It continues from the same position, at the newest revision.
      token.revision = nil
      var status = error.value
      status["metadata"]["continue"] = Value(token.token)
      return answers.plain(status, status: error.code)
    }
    var objects: [StoredObject] = page.objects
    try await reader.checkStranded(objects, call)
    if answers.format.form != .partialMetadata || !call.request.target.isTrue(APIClient.unconvertedParameter) {
      objects = try await reader.converter.served(objects, as: call.resource)
    }
    if let filter { objects = objects.filter(filter.includes).map(filter.shown) }
    return ListStream.response(objects, call, metadata: page.metadata, answers)
  }
}
