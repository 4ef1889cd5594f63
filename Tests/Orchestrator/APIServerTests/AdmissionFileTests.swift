import CommonKinds
import Foundation
import KubeAPI
import KubeClient
import KubeSchema
import Logging
import Prometheus
import Testing

@testable import APIServer
@testable import RequestHandlers

/// The files of `--admission-control-config-file`, in a folder of their own.
struct AdmissionFiles {
  let directory: TemporaryDirectory = TemporaryDirectory()

  @discardableResult
  func write(_ name: String, _ documents: Value...) throws -> String {
    let file: URL = URL(filePath: "\(directory.path)/\(name)")
    try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try documents.map(\.jsonString).joined(separator: "\n---\n").write(to: file, atomically: true, encoding: .utf8)
    return file.path
  }

  func configuration(_ plugins: Value...) throws -> AdmissionConfiguration {
    let root: Value = [
      "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": .array(plugins),
    ]
    return try AdmissionConfiguration(file: try write("admission.yaml", root), alwaysOn: ["NodeRestriction"])
  }

  /// The entry of a plugin whose manifests are in a subfolder.
  func entry(_ plugin: StaticManifests.Plugin, folder: String) -> Value {
    let kind: String = plugin.isWebhook ? "WebhookAdmission" : plugin.rawValue
    let settings: Value = [
      "apiVersion": "apiserver.config.k8s.io/v1", "kind": Value(kind + "Configuration"),
      "staticManifestsDir": Value("\(directory.path)/\(folder)"),
    ]
    return ["name": Value(plugin.rawValue), "configuration": settings]
  }

  static func podSecurity(defaults: Value = [:], exemptions: Value = [:]) -> Value {
    let settings: Value = [
      "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
      "defaults": defaults, "exemptions": exemptions,
    ]
    return ["name": "PodSecurity", "configuration": settings]
  }

  static func eventLimits(_ limits: Value) -> Value {
    ["apiVersion": "eventratelimit.admission.k8s.io/v1alpha1", "kind": "Configuration", "limits": limits]
  }

  static func object(_ kind: String, _ name: String, _ field: String, _ content: Value) -> Value {
    var object: Value = [
      "apiVersion": "admissionregistration.k8s.io/v1", "kind": Value(kind), "metadata": ["name": Value(name)],
    ]
    object[field] = content
    return object
  }

  /// A policy that refuses to create any object of the name `forbidden`.
  static func policy(_ name: String = "p.static.k8s.io") -> Value {
    let rule: Value = ["apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["*"]]
    let check: Value = ["expression": "object.metadata.name != 'forbidden'"]
    return object(
      "ValidatingAdmissionPolicy", name, "spec",
      ["matchConstraints": ["resourceRules": [rule]], "validations": [check]])
  }

  static func binding(_ name: String = "b.static.k8s.io", of policy: String = "p.static.k8s.io") -> Value {
    object(
      "ValidatingAdmissionPolicyBinding", name, "spec", ["policyName": Value(policy), "validationActions": ["Deny"]])
  }
}

@Suite struct AdmissionFileTests {
  private let files: AdmissionFiles = AdmissionFiles()
  private let logger: Logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

  private func problem(_ work: () throws -> Any) -> String {
    do { _ = try work() } catch { return "\(error)" }
    return "nothing was refused"
  }

  private func manifests(_ documents: [Value], of plugin: StaticManifests.Plugin) throws -> StaticManifests {
    let all: [ManifestFolder.File] = documents.enumerated().map { .init(path: "\($0).yaml", bytes: $1.json) }
    return try StaticManifests(ManifestFolder(files: all), of: plugin)
  }

  @Test func whatIsNotSupportedIsRefusedWithItsKey() throws {
    var relative: Value = files.entry(.validatingPolicy, folder: "a")
    relative["configuration"]["staticManifestsDir"] = "a"
    var both: Value = AdmissionFiles.podSecurity()
    both["path"] = "a.yaml"
    let cases: [(Value, String)] = [
      (["name": "ImagePolicyWebhook", "configuration": [:]], "the plugin ImagePolicyWebhook is not supported"),
      (["name": "AlwaysPullImages"], "the plugin AlwaysPullImages is not supported"),
      (["name": "ResourceQuota", "configuration": ["limitedResources": [[:]]]], "limitedResources: is not supported"),
      (AdmissionFiles.podSecurity(defaults: ["enforced": "baseline"]), "defaults: unknown field"),
      (AdmissionFiles.podSecurity(defaults: ["enforce": "strict"]), "defaults.enforce: Invalid value: \"strict\""),
      (AdmissionFiles.podSecurity(exemptions: ["namespaces": ["a", "a"]]), "namespaces[1]: Duplicate value"),
      (["name": "EventRateLimit", "configuration": AdmissionFiles.eventLimits([])], "limits: must not be empty"),
      (relative, "must be an absolute file path"), (both, "not both"),
    ]
    for (entry, text) in cases { #expect(problem { try files.configuration(entry) }.contains(text), "\(text)") }
    let twice: String = problem { try files.configuration(AdmissionFiles.podSecurity(), AdmissionFiles.podSecurity()) }
    #expect(twice.contains("plugins[1].name: PodSecurity is listed twice"))
    try files.write("events.yaml", AdmissionFiles.eventLimits([["type": "Server", "qps": 1, "burst": 1]]))
    let good: AdmissionConfiguration = try files.configuration(
      ["name": "NodeRestriction"], ["name": "EventRateLimit", "path": "events.yaml"])
    #expect(good.limitsEvents)
  }

  @Test func oneBadDocumentSpoilsTheFolder() {
    let (policy, binding): (Value, Value) = (AdmissionFiles.policy(), AdmissionFiles.binding())
    var (misspelt, broken, parameters): (Value, Value, Value) = (policy, policy, policy)
    misspelt["spec"]["failurePolcy"] = "Fail"
    broken["spec"]["validations"] = [["expression": "1 +"]]
    parameters["spec"]["paramKind"] = ["apiVersion": "v1", "kind": "ConfigMap"]
    let cases: [([Value], String)] = [
      ([AdmissionFiles.policy("p")], "must have a name ending with \".static.k8s.io\""),
      ([policy, policy], "in file \"1.yaml\" (previously seen in \"0.yaml\")"),
      ([binding], "which does not exist in the manifest directory"),
      ([policy, AdmissionFiles.binding(of: "p")], "spec.policyName \"p\" must end with"),
      ([misspelt], "unknown field \"spec.failurePolcy\""), ([broken], "spec.validations[0].expression"),
      ([parameters], "spec.paramKind is not supported"),
      ([policy, ["apiVersion": "v1", "kind": "Pod"]], "error loading 1.yaml: unsupported resource type"),
    ]
    for (documents, text) in cases {
      #expect(problem { try manifests(documents, of: .validatingPolicy) }.contains(text), "\(text)")
    }
    let hook: Value = WebhookFixture.entry(about: ["pods"], ["service": ["name": "a", "namespace": "b"]], [:])
    let hooks: Value = AdmissionFiles.object("MutatingWebhookConfiguration", "m.static.k8s.io", "webhooks", [hook])
    #expect(problem { try manifests([hooks], of: .mutatingWebhook) }.contains("use clientConfig.url instead"))
    #expect(problem { try manifests([hooks], of: .validatingWebhook) }.contains("unsupported resource type"))
  }

  @Test func listsAreUnpackedAndSortedByName() throws {
    let typed: Value = [
      "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyList",
      "items": [AdmissionFiles.policy(), AdmissionFiles.policy("a.static.k8s.io")],
    ]
    let bindings: Value = [AdmissionFiles.binding(), AdmissionFiles.binding("c.static.k8s.io", of: "a.static.k8s.io")]
    let found: StaticManifests = try manifests(
      [typed, ["apiVersion": "v1", "kind": "List", "items": bindings]], of: .validatingPolicy)
    #expect(found.validatingPolicies.map(\.policy.name) == ["a.static.k8s.io", "p.static.k8s.io"])
  }

  @Test func aBadReloadKeepsTheManifestsAndIsReported() throws {
    let settings: AdmissionConfiguration = try files.configuration(files.entry(.validatingPolicy, folder: "vap"))
    #expect(problem { try ConfiguredAdmission(settings, now: { .now }, logger: logger) }.contains("no such directory"))
    let file: String = try files.write("vap/a.yaml", AdmissionFiles.policy(), AdmissionFiles.binding())
    try files.write("vap/notes.txt", "not a manifest")
    let admission: ConfiguredAdmission = try ConfiguredAdmission(settings, now: { .now }, logger: logger)
    let source: StaticManifestSource = try #require(admission.source(of: .validatingPolicy))
    let first: Value = admission.report
    func settle() -> Int {
      for _ in 0..<3 { source.poll() }
      return source.manifests.validatingPolicies.count
    }
    try files.write("vap/a.yaml", AdmissionFiles.binding())
    #expect(settle() == 1 && source.current.failures.count == 1)
    #expect(AdmissionReports.warnings([admission.report]).first?.contains("does not exist") == true)
    try FileManager.default.removeItem(atPath: files.directory.path + "/vap")
    #expect(settle() == 1 && source.current.failures.count == 2)
    try files.write("vap/a.yaml", AdmissionFiles.policy(), AdmissionFiles.binding())
    #expect(settle() == 1 && admission.report == first)
    try FileManager.default.removeItem(atPath: file)
    source.poll()
    #expect(source.manifests.validatingPolicies.count == 1, "one reading is not enough")
    #expect(settle() == 0 && admission.report == [:])
    var page: PrometheusText = PrometheusText()
    admission.addMetrics(to: &page, server: "a")
    #expect(page.text.contains("plugin=\"ValidatingAdmissionPolicy\",status=\"success\"} 3\n"))
  }

  @Test func serversWithDifferentRulesAreNamed() {
    let (a, b): (Value, Value) = (["machine": "a", "admissionRules": "x"], ["machine": "b", "admissionRules": "x"])
    #expect(AdmissionReports.warnings([a, b]).isEmpty)
    #expect(AdmissionReports.warnings([a, ["machine": "c"], b]).first?.contains("a, b (x); c (none)") == true)
  }

  @Test func labelsOverrideTheDefaultsOfPodSecurity() throws {
    let settings: PodSecuritySettings = try files.configuration(
      AdmissionFiles.podSecurity(
        defaults: ["enforce": "baseline", "audit": "restricted", "audit-version": "v1.30"],
        exemptions: ["usernames": ["ann"], "namespaces": ["ops"], "runtimeClasses": ["kata"]])
    ).podSecurity
    func modes(_ labels: Value) -> [String] {
      settings.policy(of: ["metadata": ["labels": labels]], at: .newest).modes.map(\.standard.description)
    }
    let strict: Value = ["pod-security.kubernetes.io/enforce": "restricted"]
    #expect(modes([:]) == ["baseline:latest", "restricted:v1.30", "privileged:latest"])
    #expect(modes(strict) == ["restricted:latest", "restricted:v1.30", "restricted:latest"])
    #expect(settings.exemption(of: [:], in: "ops", by: nil) == "namespace")
    #expect(settings.exemption(of: [:], in: "a", by: UserInfo(name: "ann", groups: [])) == "user")
    #expect(settings.exemption(of: ["spec": ["runtimeClassName": "kata"]], in: "a", by: nil) == "runtimeClass")
    #expect(settings.exemption(of: [:], in: "a", by: UserInfo(name: "bob", groups: ["ann"])) == nil)
    #expect(settings.warning(aboutExempt: [:]) == nil)
    #expect(settings.warning(aboutExempt: ["metadata": ["labels": strict]])?.contains("(enforce=restricted:") == true)
  }

  @Test func bucketsOfEventsRefillAndAreForgotten() {
    var limit: EventRateLimit = EventRateLimit([.init(scope: .namespace, rate: 1, burst: 1, cacheSize: 2)])
    let writes: [(namespace: String, milliseconds: Int)] = [
      ("a", 0), ("a", 500), ("b", 600), ("a", 1_100), ("b", 1_200), ("c", 1_300), ("a", 1_400),
    ]
    let codes: [Int] = writes.map { write in
      limit.refusal(of: [:], in: write.namespace, by: "u", at: .milliseconds(write.milliseconds)) == nil ? 201 : 429
    }
    #expect(codes == [201, 429, 201, 201, 429, 201, 201])
  }

  @Test func theMostSpecificUserLogsInToAWebhook() throws {
    let names: [String] = ["a.b.svc:443", "*.b.svc", "*.example.com:8443", "other"]
    let kubeconfig: Value = [
      "users": .array(names.map { ["name": Value($0), "user": ["token": Value($0)]] }), "current-context": "c",
      "contexts": [["name": "c", "context": ["user": "other"]]],
    ]
    let logins: WebhookLogins = try WebhookLogins(kubeconfig: "k") { _ in kubeconfig.jsonString }
    let targets: [(String, Int)] = [("a.b.svc", 443), ("c.b.svc", 443), ("x.y.example.com", 8443), ("c.b.svc", 8443)]
    #expect(targets.map { logins.login(host: $0, port: $1)?.authorization ?? "" } == names.map { "Bearer \($0)" })
  }
}
