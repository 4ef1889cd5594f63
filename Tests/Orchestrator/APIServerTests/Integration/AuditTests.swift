import Dispatch
import Foundation
import HTTPServer
import KubeAPI
import KubeClient
import Logging
import Prometheus
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("The audit log", .timeLimit(.minutes(2)), .needs("curl"))
struct AuditTests {
  private static let head = "apiVersion: audit.k8s.io/v1\nkind: Policy\n"

  private func policy(_ text: String) throws -> AuditPolicy { try AuditPolicy(file: Array((Self.head + text).utf8)) }

  @Test("a rule matches as Kubernetes' do")
  func rules() throws {
    let pod = "/api/v1/namespaces/n/pods/p"
    let cases: [(rule: String, matching: [String], others: [String])] = [
      ("users: [ann], userGroups: [dev], verbs: [get]", [pod, "/api"], ["/api/v1/pods"]),
      ("users: [bob]", [], [pod]), ("userGroups: [ops]", [], [pod]),
      ("resources: [{resources: [pods]}]", [pod, "/api/v1/pods"], [pod + "/log", "/apis/x.io/v1/pods", "/api"]),
      ("resources: [{resources: ['pods/*']}]", [pod, pod + "/log"], ["/api/v1/nodes"]),
      ("resources: [{resources: ['*/log']}]", [pod + "/log"], [pod, pod + "/status"]),
      ("resources: [{group: apps}]", ["/apis/apps/v1/deployments"], [pod, "/apis/apps/v1"]),
      (
        "resources: [{resources: [pods], resourceNames: [p]}]", [pod, "/api/v1/pods?fieldSelector=metadata.name=p"],
        [pod + "2", "/api/v1/pods"]
      ),
      ("namespaces: ['']", ["/api/v1/nodes"], [pod, "/version"]),
      ("nonResourceURLs: ['/api*', /version]", ["/api", "/apis/apps", "/version"], [pod, "/version/x"]),
    ]
    for (rule, matching, others) in cases {
      let policy = try policy("rules: [{level: Request, \(rule)}]")
      for path in matching + others {
        let info = RequestInfo(method: "GET", target: try #require(RequestTarget(path)))
        let level = policy.decide(info, by: UserInfo(name: "ann", groups: ["dev"])).level
        #expect((level == .request) == matching.contains(path), "\(rule): \(path)")
      }
    }
  }

  @Test("a wrong policy is refused with its place")
  func refusals() {
    let cases = [
      "": "rules: at least one rule", "rules: [{level: All}]": "rules[0].level: must be None",
      "rules: [{level: None, user: [a]}]": "rules[0]: unknown field \"user\"",
      "rules: [{level: None, verbs: get}]": "rules[0].verbs: must be a list",
      "omitStages: [Late]": "omitStages[0]: must be RequestReceived",
      "rules: [{level: None, nonResourceURLs: ['/a*b']}]": "only at its end",
      "rules: [{level: None, nonResourceURLs: [/a], namespaces: [a]}]": "a rule is either",
    ]
    for (text, expected) in cases {
      let message = #expect(throws: ConfigurationError.self) { try policy(text) }?.description ?? ""
      #expect(message.contains(expected), "\(message)")
    }
  }

  @Test("a disk that hangs costs events, which are counted, and holds up nobody")
  func bound() async throws {
    let (lines, gate) = (AuditLines(), DispatchSemaphore(value: 0))
    let request = HTTPRequest(
      method: "GET", target: try #require(RequestTarget("/api")), fields: [:], body: [],
      connection: ConnectionFacts(peerAddress: "::1:4711", isSecure: true, clientCertificate: nil))
    let event = AuditEvent(
      request, RequestInfo(method: "GET", target: request.target), uri: "/api", identifier: "i", at: .now)
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    let log = AuditLog(
      policy: try policy("rules: [{level: Metadata}]"), environment: ServerEnvironment(), queueBytes: 10 * event.bytes,
      logger: logger
    ) { line in
      gate.wait()
      return lines.append(line)
    }
    for _ in 0..<25 { log.record(event) }
    #expect(log.problem != nil)
    for _ in 0..<10 { gate.signal() }
    try await waitFor("the lines") { lines.events.count == 10 }
    #expect(log.problem == nil)
    var page = PrometheusText()
    log.addMetrics(to: &page)
    #expect(page.text.contains("apiserver_audit_error_total{plugin=\"log\"} 15\n"))
    #expect(lines.events[0]["sourceIPs"] == ["::1"])
  }

  private func startRequest(_ mode: AuditMode, write: @escaping @Sendable (String) -> Bool) throws -> RequestAudit {
    let request = HTTPRequest(
      method: "GET", target: try #require(RequestTarget("/api")), fields: [:], body: [],
      connection: ConnectionFacts(peerAddress: "::1:4711", isSecure: true, clientCertificate: nil))
    var logger = Logger(label: "test")
    logger.logLevel = .critical
    let log = AuditLog(
      policy: try policy("rules: [{level: Metadata}]"), mode: mode, environment: ServerEnvironment(), logger: logger,
      write: write)
    return RequestAudit(request, RequestInfo(method: "GET", target: request.target), target: request.target, log: log)
  }

  @Test("a blocking log has each event before the request goes on", arguments: [AuditMode.blocking, .blockingStrict])
  func blocking(mode: AuditMode) async throws {
    let lines = AuditLines()
    let audit = try startRequest(mode) { line in
      usleep(50_000)
      return lines.append(line)
    }
    try await audit.noteSender(UserInfo(name: "ann", groups: []))
    #expect(lines.events.map { $0["stage"] } == ["RequestReceived"])
    _ = audit.finish(HTTPResponse(status: 200), isLongRunning: false)
    try await audit.waitForDisk()
    #expect(lines.events.map { $0["stage"] } == ["RequestReceived", "ResponseComplete"])
  }

  @Test("only the strict mode refuses a request whose event the disk refuses", arguments: AuditMode.allCases)
  func fullDisk(mode: AuditMode) async throws {
    let audit = try startRequest(mode) { _ in false }
    var code = 200
    do { try await audit.noteSender(UserInfo(name: "ann", groups: [])) } catch { code = error.code }
    #expect(code == (mode == .blockingStrict ? 500 : 200))
  }

  @Test("requests leave the events that kube-apiserver writes")
  func events() async throws {
    let (lines, directory) = (AuditLines(), TemporaryDirectory())
    let rules = """
      omitManagedFields: true
      rules:
      - {level: None, resources: [{resources: [nodes]}]}
      - {level: Metadata, resources: [{resources: [secrets]}], omitStages: [RequestReceived]}
      - {level: RequestResponse}
      """
    let audit = KubeAPIServer.Configuration.Audit(policyFile: try directory.write("policy", Self.head + rules)) {
      lines.append($0)
    }
    try await ServerFixture.with(audit: audit) { server, _ in
      let script = #"""
        c() { i=$1 p=$2; shift 2
          curl -sk -o /dev/null -H "Audit-ID: $i" -H 'Content-Type: application/json' \
            -H "Authorization: Bearer ${T:-$(cat $HOME/pki/admin.token)}" "https://127.0.0.1:$PORT/api/v1/$p" "$@"; }
        c none nodes -D -
        c map namespaces/default/configmaps -d '{"metadata":{"name":"m"},"data":{"a":"b"}}' -H 'X-Forwarded-For: 10.1.1.1'
        c secret namespaces/default/secrets -d '{"metadata":{"name":"s"},"stringData":{"a":"sesame"}}'
        c watch 'pods?watch=1&timeoutSeconds=1'
        c as pods -H 'Impersonate-User: ann'
        T=wrong c unknown pods
        """#
      let outcome = try await Shell.runApart(script, environment: server.environment)
      #expect(outcome.output.lowercased().contains("audit-id: none"))
    }
    func events(_ identifier: String) -> [Value] { lines.events.filter { $0["auditID"].string == identifier } }
    func stages(_ identifier: String) -> [String] { events(identifier).compactMap { $0["stage"].string } }
    #expect(stages("none").isEmpty)
    #expect(stages("map") == ["RequestReceived", "ResponseComplete"])
    #expect(stages("secret") == ["ResponseComplete"])
    #expect(stages("watch") == ["RequestReceived", "ResponseStarted", "ResponseComplete"])
    #expect(stages("unknown") == ["ResponseStarted"])

    let map = try #require(events("map").last)
    #expect(map["objectRef"] == ["resource": "configmaps", "namespace": "default", "name": "m", "apiVersion": "v1"])
    #expect(map["sourceIPs"] == ["10.1.1.1", "127.0.0.1"])
    #expect(map["responseStatus"]["code"] == 201)
    #expect(map["requestObject"]["data"] == ["a": "b"])
    #expect(map["responseObject"]["metadata"].has("uid") && !map.jsonString.contains("managedFields"))
    let secret = try #require(events("secret").last)
    #expect(secret["objectRef"]["name"] == "s")
    #expect(!secret.has("requestObject") && !secret.has("responseObject"))
    let refused = try #require(events("as").last)
    #expect(refused["user"]["username"] == "kubernetes-admin")
    #expect(refused["impersonatedUser"]["username"] == "ann")
    #expect(refused["annotations"]["authorization.k8s.io/decision"] == "forbid")
    #expect(refused["responseStatus"]["reason"] == "Forbidden")
    #expect(events("unknown").last?["responseStatus"]["code"] == 401)
  }

  @Test("a pod's token is good for a year, is said to last an hour, and its late use is told")
  func staleTokens() async throws {
    let (lines, directory) = (AuditLines(), TemporaryDirectory())
    let file = try directory.write("policy", Self.head + "rules: [{level: Metadata}]")
    let audit = KubeAPIServer.Configuration.Audit(policyFile: file) { lines.append($0) }
    try await ServerFixture.with(audit: audit) { server, admin in
      let containers: Value = [["name": "c", "image": "i"]]
      try await admin.create(
        .pods, namespace: "default", ["metadata": ["name": "p"], "spec": ["containers": containers]])
      let tokens = try ServiceAccountTokens(
        pem: String(contentsOfFile: server.directory.path + "/pki/sa.key", encoding: .utf8))
      func claims(seconds: Int64, audiences: Value = []) async throws -> ServiceAccountTokens.Claims {
        let pod: Value = ["apiVersion": "v1", "kind": "Pod", "name": "p"]
        let spec: Value = ["expirationSeconds": Value(seconds), "audiences": audiences, "boundObjectRef": pod]
        let answer = try await admin.create(
          .serviceAccounts, namespace: "default", ["spec": spec], name: "default", subresource: "token")
        let claims = try #require(tokens.read(answer["status"]["token"].string ?? "", now: .now))
        #expect(answer["status"]["expirationTimestamp"].timestamp?.secondsSinceEpoch == claims.issued + seconds)
        return claims
      }
      #expect(try await claims(seconds: 3_600).warnAfter == nil)
      #expect(try await claims(seconds: 3_607, audiences: ["vault"]).warnAfter == nil)
      var old = try await claims(seconds: 3_607)
      #expect(old.expires - old.issued == 365 * 86_400)
      #expect(old.warnAfter == old.issued + 3_607)

      old.warnAfter = old.issued - 100
      let program = try server.client(token: tokens.sign(old))
      #expect(try await program.text("/api").status == 200)
      #expect(try await admin.text("/metrics").text.contains("serviceaccount_stale_tokens_total 1\n"))
      try await admin.delete(.pods, namespace: "default", name: "p", graceSeconds: 0)
      try await waitFor("the token's end") { try await program.text("/api").status == 401 }
    }
    let notes = lines.events.compactMap { $0["annotations"]["authentication.k8s.io/stale-token"].string }
    #expect(notes.first?.hasPrefix("subject: system:serviceaccount:default:default, seconds after warning") == true)
  }
}
