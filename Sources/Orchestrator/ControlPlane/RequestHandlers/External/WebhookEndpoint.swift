import Foundation
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeYAML
import NIOSSL
import Primitives
import TLSTrust
import TextFiles

/// A webhook for authentication, authorization or auditing, as a file in kubeconfig format describes it.
///
/// Unlike a client's kubeconfig, its URL has a path and may be http, it needs no user, and the files that it names may
/// be copies from another machine.
package struct WebhookEndpoint: Sendable {
  enum Limits {
    static let timeout: Duration = .seconds(30)
    /// The pauses before a review is sent again, after a 429 or a 5xx.
    static let retries: [Duration] = [.milliseconds(250), .milliseconds(750)]
  }

  private let url: HTTPTarget
  private let authorization: String?
  private let server: RemoteServer

  /// - Parameter read: returns a file's text.
  package init(kubeconfig path: String, read: (String) throws -> String, proxy: @escaping RemoteServer.ProxyChoice)
    throws
  {
    let root = try YAML.document(in: Array(try read(path).utf8), scalars: .text)
    // An omitted name matches an entry that has no name.
    func entry(_ kind: String, _ name: Value) throws -> ConfigurationField {
      let found = root[kind + "s"].elements.first { $0["name"].string ?? "" == name.string ?? "" }
      if found == nil, !name.isEmpty { throw ConfigurationError("there is no \(kind) named \(name)") }
      return ConfigurationField(value: found?[kind] ?? .null, path: kind)
    }
    func readNamed(_ name: String) throws -> String { try read(ConfigurationField.path(name, besides: path)) }
    let context = try entry("context", root["current-context"]).value
    let (cluster, user) = (try entry("cluster", context["cluster"]), try entry("user", context["user"]))
    try cluster.allow(
      "server", "certificate-authority", "certificate-authority-data", "insecure-skip-tls-verify", "tls-server-name",
      "disable-compression", "extensions")
    guard let url = HTTPTarget(try cluster["server"].text()) else {
      throw ConfigurationError("the cluster of current-context needs a server with an https or http URL")
    }
    self.url = url

    var tls = try RemoteServer.tls(trusting: try cluster.pem("certificate-authority", read: readNamed))
    if try cluster["insecure-skip-tls-verify"].text() == "true" { tls.certificateVerification = .none }
    let login: WebhookLogin = try WebhookLogin(user, read: readNamed)
    try login.present(in: &tls)
    let name = try cluster["tls-server-name"].text()
    server = RemoteServer(tls: tls, serverName: name.isEmpty ? nil : name, proxy: proxy)

    // As kube-apiserver, it sends no credential in the clear.
    authorization = url.isSecure ? login.authorization : nil
  }

  @discardableResult
  func post(_ body: [UInt8], timeout: Duration = Limits.timeout) async throws(AccessFailure) -> Value {
    try await server.call(url, body: body, authorization: authorization, timeout: timeout)
  }

  /// Sends a TokenReview or a SubjectAccessReview, and returns the answer's `status`.
  func review(
    _ kind: String, apiVersion: String, spec: Value, timeout: Duration = Limits.timeout
  ) async throws(AccessFailure) -> Value {
    let review: Value = ["kind": Value(kind), "apiVersion": Value(apiVersion), "metadata": [:], "spec": spec]
    let deadline = MonotonicTime.now + timeout
    var (pauses, left) = (Limits.retries[...], timeout)
    while true {
      do throws(AccessFailure) {
        let answer = try await post(review.json, timeout: left)
        let status = answer["status"]
        guard answer.object != nil, status.isNull || status.object != nil,
          ["allowed", "denied", "authenticated"].allSatisfy({ status[$0].isNull || status[$0].bool != nil })
        else { throw AccessFailure("\(url.origin) did not answer with a \(kind)") }
        return status
      } catch {
        guard error.isTemporary, let pause = pauses.popFirst(), .now + pause < deadline else { throw error }
        try? await Task.pause(for: pause)
        left = deadline - .now
      }
    }
  }
}
