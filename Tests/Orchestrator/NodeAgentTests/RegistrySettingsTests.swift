import Foundation
import HTTP1Client
import KubeAPI
import Primitives
import Testing

@testable import Images

/// What `registries.yaml`, `hosts.toml` and the proxy variables mean. Nothing here connects.
@Suite struct RegistrySettingsTests {
  private let node = PullFixture()

  private func urls(_ repository: String) throws -> [String] {
    try node.settings.endpoints(for: repository, secrets: []).map { "\($0.url)/\($0.repository)" }
  }

  @Test func `mirrors come in order, rewritten, and the registry itself last`() throws {
    try node.write(
      "registries.yaml",
      "\u{FEFF}# Ours.\n"
        + """
        mirrors:
          a.example:
            endpoint: ["https://one.example:5000/", two.example/api/v2, "http://three.example"]
            rewrite:
              "^other/(.*)": "never/$1"
              "^team/(?P<rest>.*)": "copy/${rest}-$1"
          b.example:
            endpoint: ["https://b.example", "https://b.example:443"]
            rewrite: {"(.*)": "x/$1"}
          c.example:
          "*":
            endpoint: [localhost:5000]
        """.replacing("\n", with: "\r\n"))
    #expect(
      try urls("a.example/team/app") == [
        "https://one.example:5000/v2/copy/app-app", "https://two.example:443/api/v2/copy/app-app",
        "http://three.example:80/v2/copy/app-app", "https://a.example:443/v2/team/app",
      ])
    #expect(try urls("b.example/app") == ["https://b.example:443/v2/x/app", "https://b.example:443/v2/app"])
    #expect(try urls("c.example/app") == ["https://c.example:443/v2/app"])
    #expect(try urls("d.example/app") == ["http://localhost:5000/v2/app", "https://d.example:443/v2/app"])
    node.settings.usesDefaultEndpoint = false
    #expect(try urls("d.example/app") == ["http://localhost:5000/v2/app"])
    #expect(try urls("c.example/app") == ["https://c.example:443/v2/app"])
  }

  @Test func `the file may be registries.yml, in UTF-16, with dashes at its end`() throws {
    let text = "mirrors:\r\n  a.example:\r\n    endpoint: [m.example]\r\n---\r\n"
    try text.write(toFile: node.path + "/registries.yml", atomically: true, encoding: .utf16)
    node.settings.files = RegistrySettings.files(in: node.path)
    #expect(try urls("a.example/app") == ["https://m.example:443/v2/app", "https://a.example:443/v2/app"])
  }

  @Test func `each endpoint gets the passwords of its own host`() throws {
    try node.write(
      "registries.yaml",
      """
      mirrors:
        a.example: {endpoint: [m.example, "m.example:5000"]}
      configs:
        "https://m.example/v2": &known
          auth: {username: true, password: 007}
        other.example: {<<: *known}
        a.example:
        "*":
          auth: {auth: \(Base64.encode("any:a:b".utf8))}
          tls: {insecure_skip_verify: true, ca_file: ca.pem, cert_file: }
      """)
    let secret = RegistryCredential(place: "a.example", user: "pod", password: "p")
    let found = try node.settings.endpoints(for: "a.example/app", secrets: [secret])
    #expect(found.map { $0.credentials.map { "\($0.user) \($0.password)" } } == [["true 007"], ["any a:b"], ["pod p"]])
    #expect(found.map(\.tls.authorities) == [[], [node.path + "/ca.pem"], []])
    #expect(found.map(\.mirrored) == ["a.example", "a.example", nil])
    #expect(try node.settings.endpoints(for: "other.example/app", secrets: [])[0].credentials.map(\.user) == ["true"])
    #expect(try node.settings.check().first?.contains("ca.pem") == true)
  }

  @Test func `hosts.toml names hosts, and its server last`() throws {
    try node.write(
      "certs.d/a.example:5000/hosts.toml",
      #"""
      server = 'https://origin.example'  # The last resort.
      ca = ["one.crt", "/etc/two.crt",]
      [host."https://z.example/base"]
        capabilities = [
          "pull",  # not trusted with tags
        ]
        client = [["c.crt", "c.key"]]
        dial_timeout = "1s"
        [host."https://z.example/base".header]
          X-Team = ["a", """b\u0021"""]
      [host.'http://y.example/api']
        override_path = true
        skip_verify = true
        header = { x-one = "1" }
      """#)
    try node.write("certs.d/_default/hosts.toml", "[host.\"https://all.example\"]\n")
    try node.write("certs.d/b.example/ca.crt", "")
    #expect(
      try urls("a.example:5000/app") == [
        "https://z.example:443/base/v2/app", "http://y.example:80/api/app", "https://origin.example:443/v2/app",
      ])
    let found = try node.settings.endpoints(for: "a.example:5000/app", secrets: [])
    let folder = node.path + "/certs.d/a.example:5000"
    #expect(found.map(\.resolves) == [false, true, true])
    #expect(found.map { $0.headers.map { "\($0.name)=\($0.value)" } } == [["x-team=a", "x-team=b!"], ["x-one=1"], []])
    #expect(found[0].tls == RegistryTLS(clientCertificate: folder + "/c.crt", clientKey: folder + "/c.key"))
    #expect(found[0].connectTimeout == .seconds(1) && found[1].tls.skipsVerification)
    #expect(found[2].tls.authorities == [folder + "/one.crt", "/etc/two.crt"])
    #expect(try urls("b.example/app") == ["https://all.example:443/v2/app", "https://b.example:443/v2/app"])
    let loose = try node.settings.endpoints(for: "b.example/app", secrets: []).last?.tls
    #expect(loose?.authorities == [node.path + "/certs.d/b.example/ca.crt"])
  }

  @Test(arguments: ["", "# Nothing yet.\n", "\u{FEFF}\r\n"])
  func `empty files say nothing`(text: String) throws {
    try node.write("registries.yaml", text)
    try node.write("certs.d/a.example/hosts.toml", text)
    #expect(try urls("a.example/app") == ["https://a.example:443/v2/app"])
  }

  @Test(arguments: [
    (
      "registries.yaml", "mirrors: {a.example: {endpoints: []}}",
      "mirrors.\"a.example\" has the unknown key \"endpoints\""
    ),
    ("registries.yaml", "mirrors: {a: {endpoint: [\"https://u:hunter2@h\"]}}", "mirrors.a.endpoint[0] must be an http"),
    ("registries.yaml", "mirrors: {a: {rewrite: {\"(\": x}}}", "is not a valid regular expression"),
    ("registries.yaml", "mirrors: {}\n---\nconfigs: {}", "line 3: a second document"),
    ("registries.yaml", "auths: {a: {password:hunter2, password:hunter2}}", "the key \"password\" appears twice"),
    ("registries.yaml", "mirrors: [a]", "mirrors must be a mapping"),
    ("registries.yaml", "configs:\n  a:\n    auth: {password: \"hunter2}\n", "line "),
    ("registries.yaml", "configs: {a: {auth: {auth: hunter2}}}", "configs.a.auth.auth must be USERNAME:PASSWORD"),
    ("registries.yaml", "configs: {a: {tls: {insecure_skip_verify: maybe}}}", "must be true or false"),
    ("registries.yaml", "configs: {a: {tls: {key_file: k}}}", "has a key_file but no cert_file"),
    ("certs.d/a/hosts.toml", "\nserver = hunter2", "line 2: expected a quoted string"),
    ("certs.d/a/hosts.toml", "[host.https://a]", "line 1: expected ]"),
    ("certs.d/a/hosts.toml", "server = \"a", "unterminated string"),
    ("certs.d/a/hosts.toml", "ca = 'a'\nca = 'b'", "line 2: duplicate key"),
    ("certs.d/a/hosts.toml", "capabilities = ['pul']", "capabilities may hold"),
    ("certs.d/a/hosts.toml", "header.x = \"hunter2\\r\\nhost: b\"", "header.x must not contain line breaks"),
    ("certs.d/a/hosts.toml", "ca = " + String(repeating: "[", count: 10_000), "nested too deeply"),
  ])
  func `a fault is told with its file and place, and without passwords`(file: String, text: String, fault: String)
    throws
  {
    try node.write(file, text)
    let error = #expect(throws: ImageError.self) { try node.settings.check() }
    let message = error?.message ?? ""
    #expect(message.hasPrefix("\(node.path)/\(file): ") && message.contains(fault) && !message.contains("hunter2"))
  }

  @Test func `proxies and their exceptions`() throws {
    let environment = [
      "https_proxy": "ann:p%40ss@secure.example:3128", "HTTP_PROXY": "http://plain.example/", "http_proxy": "other",
      "no_proxy": "Own.example, .below.example,port.example:5000,10.0.0.0/8,192.0.2.7,2001:db8::/32",
    ]
    let settings = try ProxySettings(direct: [".svc"]) { environment[$0] }
    func proxy(_ url: String) -> HTTPProxy? { HTTPTarget(url).flatMap(settings.proxy) }
    #expect(proxy("https://a.example")?.address.authority == "secure.example:3128")
    #expect(proxy("https://a.example")?.authorization == "Basic " + Base64.encode("ann:p@ss".utf8))
    #expect(proxy("http://a.example")?.address.host == "plain.example")
    let direct = [
      "own.example", "a.own.example", "a.below.example", "port.example:5000", "10.1.2.3", "192.0.2.7:5000",
      "[2001:db8::1]", "localhost", "127.0.0.1", "registry.tools.svc",
    ]
    #expect(direct.filter { proxy("https://" + $0) != nil } == [])
    let proxied = ["known.example", "below.example", "port.example", "11.0.0.1", "127.example"]
    #expect(proxied.filter { proxy("https://" + $0) == nil } == [])
    #expect(throws: UsageFailure.self) { try ProxySettings { $0 == "HTTPS_PROXY" ? "socks5://a:1080" : nil } }
  }
}
