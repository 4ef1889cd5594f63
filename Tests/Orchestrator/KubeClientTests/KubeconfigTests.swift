import Foundation
import KubeAPI
import TestKit
import Testing

@testable import KubeClient

@Suite("A kubeconfig")
struct KubeconfigTests {
  private static func text(
    cluster: String = "server: https://10.0.0.1:6443", user: String = "token: secret",
    context: String = "{cluster: c, user: u}", current: String = "x"
  ) -> String {
    """
    apiVersion: v1
    kind: Config
    current-context: \(current)
    contexts: [{name: x, context: \(context)}]
    clusters: [{name: c, cluster: {\(cluster)}}]
    users: [{name: u, user: {\(user)}}]
    """
  }

  @Test("names server and token")
  func plain() throws {
    let config = try Kubeconfig(text: Self.text(), directory: "")
    #expect(config.servers == [Kubeconfig.Server(host: "10.0.0.1", port: 6443)])
    #expect(config.token == "secret")
    #expect(config.authorityPEM == nil)
    #expect(!config.skipsVerification)
  }

  @Test("holds certificates inline; the port is 443 if none is given; IPv6 stands in brackets")
  func inline() throws {
    let config = try Kubeconfig(
      text: Self.text(
        cluster: "server: 'https://[::1]', certificate-authority-data: QUJD",
        user: "client-certificate-data: QQ==, client-key-data: Qg=="), directory: "")
    #expect(config.servers == [Kubeconfig.Server(host: "::1", port: 443)])
    #expect(config.servers.map(\.description) == ["https://[::1]:443"])
    #expect(config.authorityPEM == Array("ABC".utf8))
    #expect(config.certificatePEM == Array("A".utf8))
    #expect(config.keyPEM == Array("B".utf8))
  }

  @Test("may have numbers for text, nulls for nothing, and merge keys")
  func scalars() throws {
    let config = try Kubeconfig(
      text: Self.text(
        cluster: "server: https://a, insecure-skip-tls-verify: true, certificate-authority-data: null",
        user: "token: 0123, client-certificate: , client-key: ~"), directory: "")
    #expect(config.skipsVerification)
    #expect(config.authorityPEM == nil)
    #expect(config.certificatePEM == nil)
    #expect(config.token == "0123")
    let merged = try Kubeconfig(
      text: Self.text(cluster: "<<: {server: https://a, insecure-skip-tls-verify: true}"), directory: "")
    #expect(merged.skipsVerification)
    #expect(merged.servers == [Kubeconfig.Server(host: "a", port: 443)])
  }

  @Test(
    "says what is wrong with it",
    arguments: [
      ("- a", "not a kubeconfig: the top level is not a mapping"),
      ("kind: Config", "no current-context"),
      (text(current: "y"), "no context named 'y'"),
      (text(context: "{cluster: d, user: u}"), "no cluster named 'd'"),
      (text(context: "{cluster: c}"), "no user named ''"),
      (
        text(cluster: "server: http://a"),
        "the cluster's server must be an https URL without a path"
      ),
      (
        text(cluster: "server: https://a/k8s"),
        "the cluster's server must be an https URL without a path"
      ),
      (
        text(cluster: "server: https://a, certificate-authority-data: '*'"),
        "certificate-authority-data is not valid base64"
      ),
      (
        text(cluster: "server: https://a, certificate-authority: ca.pem"),
        "cannot read certificate-authority /nowhere/ca.pem: No such file or directory"
      ),
      (
        text(user: "client-certificate-data: QQ=="),
        "client-certificate and client-key must be set together"
      ),
      (text(user: "auth-provider: {name: oidc}"), "the user's auth-provider is not supported"),
      (text(user: "exec: {args: [a]}"), "exec needs a command"),
      (text(user: "as-groups: [a]"), "as-uid, as-groups and as-user-extra need a user name in 'as'"),
      (text(user: "as: [a]"), "\"as\" of the user must be a string"),
      (
        text(cluster: "server: https://a, insecure-skip-tls-verify: maybe"),
        "\"insecure-skip-tls-verify\" of the cluster must be true or false"
      ),
    ])
  func errors(text: String, message: String) {
    #expect {
      try Kubeconfig(text: text, directory: "/nowhere")
    } throws: {
      ($0 as? Kubeconfig.Failure)?.description == message
    }
  }

  @Test("may be saved on Windows, with wrapped base64, True, and dashes at its end")
  func saved() throws {
    let text = Self.text(
      cluster: "server: https://a, insecure-skip-tls-verify: True",
      user: "client-certificate-data: QU\n  JD, client-key-data: \"Qg==\\n\"")
    let folder = TestFolder()
    let data = try #require((text + "\n---\n").replacing("\n", with: "\r\n").data(using: .utf16))
    try data.write(to: URL(fileURLWithPath: folder.path + "/config"))
    let config = try Kubeconfig(path: folder.path + "/config")
    #expect(config.skipsVerification && config.warnings.isEmpty)
    #expect(config.certificatePEM == Array("ABC".utf8) && config.keyPEM == Array("B".utf8))
  }

  @Test("names every key that has no effect")
  func warnings() throws {
    let text = Self.text(user: "token: t, tokenFile: f, As: ann, exec: {command: a}") + "\ncolor: blue"
    #expect(
      try Kubeconfig(text: text, directory: "").warnings == [
        "the key \"color\" of the file is unknown and has no effect",
        "the key \"As\" of the user is unknown and has no effect", "tokenFile is not used, because there is a token",
        "exec is not used, because the user has a token or a client certificate",
      ])
  }

  @Test(
    "shows no secret in an error",
    arguments: [
      text(user: "client-key-data: sesame, client-key-data: sesame"), text(user: "token: \"sesame"),
      text(user: "token: *sesame"), text(user: "token: \"ses\\name sesame\""), text(user: "tokenFile: sesame"),
      text(user: "client-key: LS0tLS1CRUdJTiBsesame"), text(user: "token:sesame, token:sesame"),
      text(cluster: "server: https://a, proxy-url: 'ftp://a:sesame@b'"), text() + "\n---\ntoken: sesame",
    ])
  func secrets(text: String) {
    let error = #expect(throws: Kubeconfig.Failure.self) { try Kubeconfig(text: text, directory: "/nowhere") }
    #expect(error?.description.contains("sesame") == false)
  }

  @Test("that is no YAML or not there is a failure too")
  func unreadable() {
    #expect(throws: Kubeconfig.Failure.self) { try Kubeconfig(text: "a: [", directory: "") }
    #expect(throws: Kubeconfig.Failure.self) { try Kubeconfig(path: "/nowhere/config") }
  }

  @Test("Queries are percent-encoded byte by byte")
  func escaping() {
    #expect(PercentEncoding.encode("app in (a,b)") == "app%20in%20%28a%2Cb%29")
    #expect(PercentEncoding.encode("a-b.c_d~1=ü&") == "a-b.c_d~1%3D%C3%BC%26")
  }
}
