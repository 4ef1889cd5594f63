import HTTPServer
import KubeAPI
import KubeKinds
import KubeSchema

/// Hands an authorized request for a resource to the handler of its verb or subresource.
///
/// A new subresource touches three files:
///
/// 1. The kind's `ResourceDefinition` in `KubeKinds` lists it. Discovery follows from that.
/// 2. A new handler in `Handlers` serves it; `EvictionHandler` is an example. A subresource that only updates a part of
///    the object needs no handler: `WriteHandler` serves it, and the kind's strategy says what it may change.
/// 3. This file builds the handler and has a case for it in `dispatchSubresource`.
package final class ResourceRouter: Sendable {
  private let reader: ObjectReader
  private let nodeRestriction: NodeRestriction
  private let dynamicAdmission: DynamicAdmission
  private let reviews: Reviews
  private let reads: ReadHandler
  private let watches: WatchHandler
  private let writes: WriteHandler
  private let deletes: DeleteHandler
  private let scales: ScaleHandler
  private let bindings: BindingHandler
  private let evictions: EvictionHandler
  private let tokenRequests: TokenRequestHandler
  private let logs: PodLogHandler
  private let streams: PodStreamHandler
  private let proxy: ProxyHandler
  private let nodeProxy: NodeProxyHandler
  private let metrics: ResourceMetricsHandler
  private let componentStatuses: ComponentStatusHandler
  private let ingressCertificates: IngressCertificateHandler

  package init(
    registry: Registry, authorizer: NodeAuthorizer, tokens: ServiceAccountTokens, reviews: Reviews,
    nodes: NodeConnector, environment: ServerEnvironment
  ) {
    let (reader, lister, pipeline, deleter) = (registry.reader, registry.lister, registry.pipeline, registry.deleter)
    dynamicAdmission = registry.admission.dynamicAdmission
    self.reader = reader
    self.reviews = reviews
    nodeRestriction = registry.admission.nodeRestriction
    reads = ReadHandler(reader: reader, lister: lister, environment: environment)
    watches = WatchHandler(reader: reader, environment: environment)
    writes = WriteHandler(reader: reader, pipeline: pipeline, authorizer: authorizer, environment: environment)
    deletes = DeleteHandler(
      reader: reader, lister: lister, deleter: deleter,
      unsafeDeletion: UnsafeDeletion(reader: reader, authorizer: authorizer.authorizer),
      plugins: registry.admission.plugins, environment: environment)
    scales = ScaleHandler(
      reader: reader, pipeline: pipeline, dynamicAdmission: dynamicAdmission, environment: environment)
    bindings = BindingHandler(
      reader: reader, writer: registry.writer, pipeline: pipeline, plugins: registry.admission.plugins,
      dynamicAdmission: dynamicAdmission,
      environment: environment)
    evictions = EvictionHandler(
      reader: reader, lister: lister, pipeline: pipeline, deleter: deleter, dynamicAdmission: dynamicAdmission,
      environment: environment)
    tokenRequests = TokenRequestHandler(
      reader: reader, tokens: tokens, restriction: TokenAudienceRestriction(authorizer: authorizer),
      dynamicAdmission: dynamicAdmission, environment: environment)
    logs = PodLogHandler(reader: reader, nodes: nodes)
    streams = PodStreamHandler(reader: reader, authorizer: authorizer, dynamicAdmission: dynamicAdmission, nodes: nodes)
    proxy = ProxyHandler(reader: reader, dynamicAdmission: dynamicAdmission, environment: environment)
    nodeProxy = NodeProxyHandler(reader: reader, dynamicAdmission: dynamicAdmission, nodes: nodes)
    metrics = ResourceMetricsHandler(reader: reader, nodes: nodes, environment: environment)
    componentStatuses = ComponentStatusHandler(reader: reader, environment: environment)
    ingressCertificates = IngressCertificateHandler(
      reader: reader, certificates: authorizer.certificates, environment: environment)
  }

  func dispatch(
    _ request: HTTPRequest, _ info: RequestInfo, _ user: UserInfo, _ warnings: Warnings
  ) async throws(StatusError) -> HTTPResponse {
    do throws(StatusError) { try reader.cache.checkGoverningObjects() } catch {
      // An unsafe deletion runs no admission that needs those objects, and it is the way to get rid of a broken one.
      guard info.verb == "delete", info.subresource.isEmpty,
        (try? DeleteOptions(request).isUnsafe(in: reader.scheme().version)) == true
      else { throw error }
    }
    let groupVersion = GroupVersion(group: info.group, version: info.version)
    guard let resource = reader.scheme().resource(groupVersion, info.resource) else {
      // Custom resources are known only once the cache is filled.
      throw reader.cache.isReady ? .unknownPath : .serviceUnavailable("the server is starting")
    }
    if let text = resource.deprecation { warnings.add([text]) }
    let isNamespaceMissing = resource.isNamespaced && info.namespace.isEmpty
    // For authorization, a Namespace object is in its own namespace, and in no other.
    let isNamespaceItself = info.resource == "namespaces" && info.name == info.namespace
    let isNamespaceTooMuch = !resource.isNamespaced && !info.namespace.isEmpty && !isNamespaceItself
    let needsNamespace = !["list", "watch"].contains(info.verb)
    let hasRest = !info.rest.isEmpty && info.subresource != "proxy"
    if isNamespaceTooMuch || (isNamespaceMissing && needsNamespace) || hasRest {
      throw .unknownPath
    }
    var call = ResourceCall(
      request: request, info: info, user: user, resource: resource, warnings: warnings)
    if resource.structure != nil { call = reader.adaptedToStrandedObject(call) }
    if let node = user.nodeName { try await nodeRestriction.checkWrite(by: node, call) }
    guard info.subresource.isEmpty else { return try await dispatchSubresource(call) }
    // Admission refuses a create while the definition is being deleted, with the object's name.
    guard resource.verbs.contains(info.verb) || (info.verb == "create" && resource.isEnding) else {
      throw notAllowed(call)
    }
    // A create must address a collection, and an update or a patch must name an object.
    let isMisplaced =
      info.verb == "create" ? !info.name.isEmpty : ["update", "patch"].contains(info.verb) && info.name.isEmpty
    if isMisplaced { throw .methodNotAllowed }
    if info.group == ResourceDefinition.metricsGroup {
      return try await metrics.read(call)
    }
    if info.selectsIngressCertificates { return try await ingressCertificates.read(call) }
    if !resource.isStored {
      switch resource.kind.kind {
      case "Binding": return try await bindings.bind(call)
      case "ComponentStatus": return try await componentStatuses.read(call)
      default: return try await reviews.answer(call, admittedBy: dynamicAdmission)
      }
    }
    switch info.verb {
    case "get": return try await reads.get(call)
    case "list": return try await reads.list(call)
    case "watch": return try await watches.watch(call)
    case "create": return try await writes.create(call)
    case "update": return try await writes.update(call)
    case "patch": return try await writes.patch(call)
    case "delete": return try await deletes.delete(call)
    case "deletecollection": return try await deletes.deleteCollection(call)
    default: throw notAllowed(call)
    }
  }

  /// The name of a request's resource, if webhooks admit or convert its writes.
  func resourceWithWebhooks(_ info: RequestInfo) -> String? {
    let groupVersion: GroupVersion = GroupVersion(group: info.group, version: info.version)
    guard let resource = reader.scheme().resource(groupVersion, info.resource) else { return nil }
    // An update or a patch may create its object.
    let operations: [AdmissionRequest.Operation] =
      info.verb == "create" ? [.create] : info.verb.hasPrefix("delete") ? [.delete] : [.create, .update]
    let hasWebhooks: Bool = operations.contains {
      dynamicAdmission.hasWebhooks(for: $0, of: resource, subresource: info.subresource)
    }
    return hasWebhooks || resource.storage.webhook != nil ? "\(info.resource).\(info.group)" : nil
  }

  private func dispatchSubresource(
    _ call: ResourceCall
  ) async throws(StatusError) -> HTTPResponse {
    guard let subresource = call.resource.subresource(call.info.subresource) else {
      // Kubernetes names the object only for a custom resource.
      throw call.resource.structure == nil ? .unknownPath : call.notFound
    }
    // Proxy requests skip the verb check: the pod or the node decides which methods it allows, such as OPTIONS.
    if subresource.name == "proxy" {
      return call.info.resource == "nodes"
        ? try await nodeProxy.connect(call) : try await proxy.connect(call)
    }
    guard subresource.verbs.contains(call.info.verb) else { throw notAllowed(call) }
    switch (subresource.name, call.info.verb) {
    case ("status", "get"), ("approval", "get"), ("ephemeralcontainers", "get"), ("resize", "get"):
      return try await reads.get(call)
    case ("status", "update"), ("approval", "update"), ("ephemeralcontainers", "update"),
      ("resize", "update"), ("finalize", "update"):
      return try await writes.update(call)
    case ("status", "patch"), ("approval", "patch"), ("ephemeralcontainers", "patch"), ("resize", "patch"):
      return try await writes.patch(call)
    case ("scale", "get"): return try await scales.get(call)
    case ("scale", "update"), ("scale", "patch"): return try await scales.update(call)
    case ("binding", "create"): return try await bindings.bind(call)
    case ("eviction", "create"): return try await evictions.evict(call)
    case ("token", "create"): return try await tokenRequests.create(call)
    case ("log", "get"): return try await logs.get(call)
    case ("exec", _), ("attach", _), ("portforward", _):
      return try await streams.connect(call)
    default:
      throw StatusError(
        code: 501, reason: "NotImplemented",
        message: "\(call.info.resourceText) is not implemented by this server yet")
    }
  }

  private func notAllowed(_ call: ResourceCall) -> StatusError {
    call.info.subresource.isEmpty && !call.info.verb.isEmpty
      ? .methodNotAllowed(call.resource.groupResource, verb: call.info.verb) : .methodNotAllowed
  }
}
