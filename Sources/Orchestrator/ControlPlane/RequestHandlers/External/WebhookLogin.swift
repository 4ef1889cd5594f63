import KubeAPI
import KubeYAML
import NIOSSL
import Primitives
import TLSTrust
import TextFiles

/// The credentials that this server shows a webhook: a `user` of a file in kubeconfig format.
struct WebhookLogin: Sendable, Hashable {
  /// In PEM. Both are empty if the user has no client certificate.
  let certificate: String
  let key: String
  /// The value of the Authorization header.
  let authorization: String?

  /// - Parameter read: returns the text of a file that the kubeconfig names.
  init(_ user: ConfigurationField, read: (String) throws -> String) throws {
    try user.allow(
      "client-certificate", "client-certificate-data", "client-key", "client-key-data", "token", "tokenFile",
      "username", "password", "extensions")
    certificate = try user.pem("client-certificate", read: read)
    key = try user.pem("client-key", read: read)
    if !certificate.isEmpty || !key.isEmpty {
      var tls: TLSConfiguration = .client(verifies: false)
      guard (try? tls.present(certificate: certificate, key: key)) != nil else {
        throw user.error("client-certificate and client-key must both be given, in PEM")
      }
      if (try? TLSContext(tls)) == nil { throw user.error("client-key is not the certificate's key") }
    }
    let token: String = try (user.value["token"].isEmpty ? user["tokenFile"].file(read) : user["token"].text()).trimmed
    guard token.utf8.allSatisfy({ $0 >= 32 }) else { throw user.error("the token has a line break") }
    let login: String = "\(try user["username"].text()):\(try user["password"].text())"
    authorization = !token.isEmpty ? "Bearer \(token)" : login == ":" ? nil : "Basic \(Base64.encode(login.utf8))"
  }

  func present(in tls: inout TLSConfiguration) throws {
    if !certificate.isEmpty { try tls.present(certificate: certificate, key: key) }
  }
}

/// The `kubeConfigFile` of an admission plugin. Its users are named after the webhooks' hosts.
/// Source: Kubernetes, "Dynamic Admission Control", "Authenticate API servers".
struct WebhookLogins: Sendable {
  private var byName: [String: WebhookLogin] = [:]
  /// The user of `current-context`, for the webhooks that no name matches.
  private var fallback: WebhookLogin?

  /// - Parameter read: returns a file's text.
  init(kubeconfig path: String, read: (String) throws -> String) throws {
    let root: ConfigurationField = ConfigurationField(
      value: try YAML.document(in: Array(try read(path).utf8), scalars: .text), path: "")
    try root.allow(
      "apiVersion", "kind", "users", "clusters", "contexts", "current-context", "preferences", "extensions")
    for entry in try root["users"].items() {
      let login: WebhookLogin = try WebhookLogin(entry["user"]) { try read(ConfigurationField.path($0, besides: path)) }
      guard byName.updateValue(login, forKey: try entry["name"].text()) == nil else {
        throw entry["name"].error("is listed twice")
      }
    }
    let current: Value = root.value["current-context"]
    let context: Value? = root.value["contexts"].elements.first { !current.isEmpty && $0["name"] == current }
    fallback = context?["context"]["user"].string.flatMap { byName[$0] }
  }

  /// The most specific user wins: `a.b.svc:443`, `*.b.svc:443`, `*.svc:443`, the same without `:443`, and then `*`.
  func login(host: String, port: Int) -> WebhookLogin? {
    let targets: [String] = ["\(host.contains(":") ? "[\(host)]" : host):\(port)"] + (port == 443 ? [host] : [])
    let names: [String] = targets.flatMap { target in
      [target] + target.indices.filter { target[$0] == "." }.map { "*\(target[$0...])" }
    }
    return (names + ["*"]).compactMap { byName[$0] }.first ?? fallback
  }
}

extension ConfigurationField {
  /// The text of the file that this field names; empty if it names none.
  fileprivate func file(_ read: (String) throws -> String) throws -> String {
    try text().isEmpty ? "" : read(text())
  }

  /// The PEM in a kubeconfig's field `KEY-data`, or else in the file that `KEY` names.
  func pem(_ key: String, read: (String) throws -> String) throws -> String {
    guard let bytes = Base64.decode(try self[key + "-data"].text().filter { !$0.isWhitespace }) else {
      throw self[key + "-data"].error("must be base64")
    }
    return PEM.normalized(bytes.isEmpty ? try self[key].file(read) : String(decoding: bytes, as: UTF8.self))
  }
}
