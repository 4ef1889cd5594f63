import KubeAPI
import Logging
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// An API server with `--admission-control-config-file`, and what else Kubernetes 1.37 changes about admission.
@Suite(.timeLimit(.minutes(2)), .needs("curl"))
struct ConfiguredAdmissionTests {
  private let files: AdmissionFiles = AdmissionFiles()
  private let store: MemoryStore = MemoryStore()
  private let group: String = "/apis/admissionregistration.k8s.io/v1"

  /// Sends a request as the administrator, and returns the answer's head and body.
  private typealias Send = (_ method: String, _ path: String, _ body: Value) async throws -> String

  private func with(
    _ admission: AdmissionConfiguration = AdmissionConfiguration(), at version: KubernetesVersion? = nil,
    _ body: (Send) async throws -> Void
  ) async throws {
    let server: ServerFixture = try await ServerFixture(store: store, isTimeless: false, version: version) {
      $0.admission = admission
    }
    func send(_ method: String, _ path: String, _ body: Value) async throws -> String {
      let type: String = method == "PATCH" ? "merge-patch+json" : "json"
      return try await Shell.runApart(
        "curl -ski -X \(method) -H 'Content-Type: application/\(type)' --data-binary @- -H \"Authorization: Bearer "
          + "$(cat \(server.directory.path)/pki/admin.token)\" 'https://127.0.0.1:\(server.port)\(path)'",
        input: body.jsonString
      ).output
    }
    var failure: (any Error)?
    do { try await body(send) } catch { failure = error }
    await server.stop()
    if let failure { throw failure }
  }

  @Test func staticManifestsGuardTheAdmissionKindsButNotReviews() async throws {
    let webhook: WebhookFixture = try await WebhookFixture()
    let hooks: Value = [webhook.entry(about: ["validatingadmissionpolicies", "tokenreviews"])]
    try files.write("vap/a.yaml", AdmissionFiles.policy(), AdmissionFiles.binding())
    try files.write(
      "hooks/a.json", AdmissionFiles.object("ValidatingWebhookConfiguration", "h.static.k8s.io", "webhooks", hooks))
    let admission: AdmissionConfiguration = try files.configuration(
      files.entry(.validatingPolicy, folder: "vap"), files.entry(.validatingWebhook, folder: "hooks"))
    try await with(admission) { (send: Send) async throws in
      let policies: String = group + "/validatingadmissionpolicies"
      #expect(try await send("POST", policies, AdmissionFiles.policy("forbidden")).contains("'p.static.k8s.io' with"))
      #expect(try await send("POST", policies, AdmissionFiles.policy()).contains("are reserved for static"))
      #expect(try await send("POST", policies, AdmissionFiles.policy("fine")).contains("creationTimestamp"))
      let review: Value = ["metadata": ["name": "forbidden"], "spec": ["token": "t"]]
      #expect(try await send("POST", "/apis/authentication.k8s.io/v1/tokenreviews", review).contains("TokenReview"))
    }
    await webhook.stop()
    #expect(webhook.operations == ["CREATE validatingadmissionpolicies"])
  }

  @Test func aRaiseReservesTheSuffixButLocksNoObjectOut() async throws {
    let policies: String = group + "/validatingadmissionpolicies"
    let beta: String = group + "beta1/mutatingadmissionpolicies"
    try await with(at: .v136) { (send: Send) async throws in
      #expect(try await !send("POST", policies, AdmissionFiles.policy()).contains("reserved"))
      #expect(try await !send("GET", beta, [:]).contains("deprecated"))
    }
    let logger: Logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
    let keeper: VersionKeeper = VersionKeeper(
      emulated: nil, hasStaticManifests: true, store: store, schemes: SchemeSource(), logger: logger)
    await #expect(throws: (any Error).self) { try await keeper.load() }
    try await keeper.raise(to: .v137)
    try await with { (send: Send) async throws in
      let changed: String = try await send("PATCH", policies + "/p.static.k8s.io", ["metadata": ["labels": ["a": "b"]]])
      #expect(changed.contains("metadata.name: names ending with") && changed.contains("creationTimestamp"))
      #expect(try await !send("DELETE", policies + "/p.static.k8s.io", [:]).contains("Failure"))
      #expect(try await send("GET", beta, [:]).contains("deprecated in v1.37+, unavailable in v1.40+"))
      let rule: Value = [
        "apiGroups": ["authentication.k8s.io"], "apiVersions": ["v1"], "operations": ["CREATE"],
        "resources": ["tokenreviews"],
      ]
      let hook: Value = WebhookFixture.entry(about: [], ["url": "https://127.0.0.1:1"], ["rules": [rule]])
      let answer: String = try await send(
        "POST", group + "/validatingwebhookconfigurations?dryRun=All", ["metadata": ["name": "h"], "webhooks": [hook]])
      #expect(answer.contains("webhooks[0].rules[0]: tokenreviews.authentication.k8s.io is excluded from"))
    }
  }

  @Test func podSecurityAndEventLimitsWorkAtTheOldestVersion() async throws {
    let limits: Value = AdmissionFiles.eventLimits([["type": "Namespace", "qps": 1, "burst": 1]])
    let admission: AdmissionConfiguration = try files.configuration(
      AdmissionFiles.podSecurity(defaults: ["enforce": "restricted"], exemptions: ["namespaces": ["kube-system"]]),
      ["name": "EventRateLimit", "configuration": limits])
    try await with(admission, at: .oldest) { (send: Send) async throws in
      let pod: Value = ["metadata": ["name": "p"], "spec": ["containers": [["name": "c", "image": "i"]]]]
      #expect(try await send("POST", "/api/v1/namespaces/default/pods", pod).contains("violates PodSecurity"))
      _ = try await send("POST", "/api/v1/namespaces/kube-system/serviceaccounts", ["metadata": ["name": "default"]])
      #expect(try await send("POST", "/api/v1/namespaces/kube-system/pods", pod).contains("creationTimestamp"))
      let event: Value = ["metadata": ["generateName": "e"], "involvedObject": ["namespace": "default"]]
      var answer: String = ""
      // A busy machine may let the bucket refill between two events.
      for _ in 0..<30 where !answer.contains("TooManyRequests") {
        answer = try await send("POST", "/api/v1/namespaces/default/events", event)
      }
      #expect(answer.contains("limit reached on type Namespace for key default"))
    }
  }
}
