import HTTPServer
import KubeAPI
import KubeSchema

/// An authorized request for a resource that this server serves. Every handler takes one.
///
/// A class: each async function that holds a struct of this size has a copy of it in its frame.
final class ResourceCall: Sendable {
  let request: HTTPRequest
  let info: RequestInfo
  let user: UserInfo
  let resource: ResourceDefinition
  let warnings: Warnings

  init(request: HTTPRequest, info: RequestInfo, user: UserInfo, resource: ResourceDefinition, warnings: Warnings) {
    self.request = request
    self.info = info
    self.user = user
    self.resource = resource
    self.warnings = warnings
  }

  /// The same request, taken as one for another object.
  func redirected(to info: RequestInfo, of resource: ResourceDefinition) -> ResourceCall {
    ResourceCall(request: request, info: info, user: user, resource: resource, warnings: warnings)
  }

  /// Empty for a cluster-scoped resource.
  var namespace: String { resource.isNamespaced ? info.namespace : "" }
  /// The store key of the object that the URL names.
  var key: String { resource.storageKey(namespace: namespace, name: info.name) }
  /// The 404 for that object.
  var notFound: StatusError { .notFound(resource.groupResource, name: info.name) }
}
