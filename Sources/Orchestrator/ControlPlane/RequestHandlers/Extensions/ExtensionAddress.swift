import HTTP1Client
import KubeAPI

/// Where a program is that extends this server, a webhook for instance, and whose certificate it shows.
package struct ExtensionAddress: Sendable {
  /// What is asked, as a URL says it; nil where that is none.
  package let target: HTTPTarget?
  /// The Service whose pods are behind the URL's host name; nil where that is an ordinary one.
  package let service: (namespace: String, name: String)?
  /// The authority that its certificate must come from, in PEM; empty for those that this machine trusts.
  let authority: String
  /// False where any certificate will do.
  let isVerified: Bool
  /// The credentials for this program alone.
  var login: WebhookLogin?

  /// - Parameter client: a webhook's `clientConfig`, or the specification of an APIService.
  package init(_ client: Value) {
    authority = String(
      decoding: Base64.decode(client["caBundle"].string ?? "") ?? [], as: UTF8.self)
    isVerified = client["insecureSkipTLSVerify"] != true
    let reference = client["service"]
    guard let name = reference["name"].string, let namespace = reference["namespace"].string else {
      service = nil
      target = HTTPTarget(client["url"].string ?? "")
      return
    }
    service = (namespace, name)
    let path = reference["path"].string ?? ""
    target = HTTPTarget(
      isSecure: true, host: "\(name).\(namespace).svc", port: reference["port"].int ?? 443,
      path: path.hasPrefix("/") ? path : "/" + path)
  }
}
