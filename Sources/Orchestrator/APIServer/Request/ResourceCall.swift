import HTTPServer
import KubeAPI

/// An authorized request for a resource that this server serves. Every handler takes one.
struct ResourceCall: Sendable {
  var request: HTTPRequest
  var info: RequestInfo
  var user: UserInfo
  var resource: ResourceDefinition
  let warnings: Warnings

  /// Empty for a cluster-scoped resource.
  var namespace: String { resource.isNamespaced ? info.namespace : "" }
  /// The store key of the object that the URL names.
  var key: String { resource.storageKey(namespace: namespace, name: info.name) }
  /// The 404 for that object.
  var notFound: StatusError { .notFound(resource.groupResource, name: info.name) }
}
