import HTTPServer
import IngressRules
import KubeAPI
import KubeClient

/// What a request wants: the form in which authorization, audit and fairness see it.
///
/// | path | verb by method | resource, name, subresource |
/// |---|---|---|
/// | `/api/v1/pods` | GET list, POST create, DELETE deletecollection | pods |
/// | `/api/v1/namespaces/ns/pods/p` | GET get, PUT update, PATCH patch, DELETE delete | pods, p |
/// | `/apis/apps/v1/namespaces/ns/deployments/d/scale` | | deployments, d, scale |
/// | `/api/v1/namespaces/ns`, `.../ns/finalize` | | namespaces, ns, (finalize) |
/// | `/healthz`, `/api`, `/apis/apps` | the method in lower case | none |
package struct RequestInfo: Sendable, Equatable {
  /// False for paths that name no resource: discovery, health, OpenAPI.
  var isResource = false
  package var verb: String
  package var path: String
  var group = ""
  var version = ""
  /// Empty for what has no namespace, and for requests over all namespaces.
  var namespace = ""
  var resource = ""
  var name = ""
  /// The one name that a list or a watch is about, by its field selector. Who may read an object of a certain name may
  /// watch it by that.
  var selectedName = ""
  /// The one node whose pods or ResourceSlices a request is about, by its field selector.
  var selectedNode = ""
  /// Whether it lists or watches the Secrets that Ingresses name, by its label selector.
  var selectsIngressCertificates: Bool = false
  /// Set where a node that makes this request gets the answer through `NodeReadFilter`.
  var filteredForNodes: NodeReadFilter.Resource?
  /// Whether this is a deletion that claims to come from `martlet leave`. Any client can claim that: see `LeftNode`.
  var isLeaving: Bool = false
  package var subresource = ""
  /// What follows the subresource: `proxy/some/path`.
  var rest: [String] = []

  init(_ request: HTTPRequest) {
    self.init(method: request.method, target: request.target)
    filteredForNodes = NodeReadFilter.Resource(self, in: request)
    isLeaving = verb == "delete" && resource == "nodes" && request.fields["User-Agent"] == "martlet-leave"
  }

  package init(method: String, target: RequestTarget) {
    path = target.path
    verb = method.lowercased()
    var segments = target.segments[...]
    switch segments.first {
    case "api" where segments.count >= 3:
      version = segments[1]
      segments = segments.dropFirst(2)
    case "apis" where segments.count >= 4:
      group = segments[1]
      version = segments[2]
      segments = segments.dropFirst(3)
    default:
      return
    }
    isResource = true
    if segments.first == "namespaces", segments.count >= 2 {
      let second = segments[segments.startIndex + 1]
      namespace = second
      let third = segments.count > 2 ? segments[segments.startIndex + 2] : nil
      if third == nil || third == "status" || third == "finalize" {
        // The namespace itself.
        resource = "namespaces"
        name = second
        subresource = third ?? ""
        rest = Array(segments.dropFirst(3))
      } else {
        segments = segments.dropFirst(2)
        setResource(segments)
      }
    } else {
      setResource(segments)
    }
    switch method {
    case "GET", "HEAD":
      if name.isEmpty {
        verb = target.isTrue("watch") ? "watch" : "list"
        selectsIngressCertificates =
          resource == "secrets" && group.isEmpty && target.value(of: "labelSelector") == TLSSecret.selector
        if let text = target.value(of: "fieldSelector"), let selector = try? FieldSelector(text) {
          selectedName = selector.exactValue(of: "metadata.name") ?? ""
          selectedNode = selector.exactValue(of: "spec.nodeName") ?? ""
        }
      } else {
        verb = "get"
      }
    case "POST": verb = "create"
    case "PUT": verb = "update"
    case "PATCH": verb = "patch"
    case "DELETE": verb = name.isEmpty ? "deletecollection" : "delete"
    // HTTP/2 lets any method through, `LIST` as well: the verbs are ours to give.
    default: verb = ""
    }
    if verb == "deletecollection", let text = target.value(of: "fieldSelector") {
      selectedNode = (try? FieldSelector(text))?.exactValue(of: "spec.nodeName") ?? ""
    }
  }

  /// Asks whether somebody may be impersonated.
  init(impersonating resource: String, name: String, group: String, namespace: String) {
    isResource = true
    verb = "impersonate"
    path = ""
    self.group = group
    self.namespace = namespace
    let parts = resource.split(separator: "/", maxSplits: 1)
    self.resource = String(parts[0])
    if parts.count > 1 { subresource = String(parts[1]) }
    self.name = name
  }

  private mutating func setResource(_ segments: ArraySlice<String>) {
    var segments = segments
    resource = segments.popFirst() ?? ""
    name = segments.popFirst() ?? ""
    subresource = segments.popFirst() ?? ""
    rest = Array(segments)
  }

  /// The request's resource as messages name it: `pods/log`.
  var resourceText: String { subresource.isEmpty ? resource : "\(resource)/\(subresource)" }
}
