import Foundation
import KubeAPI
import Logging
import Testing

@testable import RequestHandlers

@Suite struct AdmissionCopyTests {
  private func policy(_ name: String, expression: String = "false") -> Value {
    let rule: Value = ["apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"], "operations": ["DELETE"]]
    return [
      "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy",
      "metadata": ["name": Value(name + ".static.k8s.io")],
      "spec": ["matchConstraints": ["resourceRules": [rule]], "validations": [["expression": Value(expression)]]],
    ]
  }

  private func admission(_ configuration: AdmissionConfiguration) throws -> ConfiguredAdmission {
    try ConfiguredAdmission(
      configuration, now: { Timestamp(secondsSinceEpoch: 0) },
      logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
  }

  @Test func `a copy gives the same rules and credentials without the original files`() throws {
    let (files, machine) = (AdmissionFiles(), TemporaryDirectory())
    let plugin = try #require(StaticManifests.Plugin(rawValue: "ValidatingAdmissionPolicy"))
    try files.write("security.yaml", AdmissionFiles.podSecurity(defaults: ["enforce": "baseline"])["configuration"])
    let gone = try files.write("policies/gone.yaml", policy("gone"))
    try files.write("policies/kept.yaml", policy("kept"))
    try files.write("login/token", "made-up")
    let login = try files.write("login/users", ["users": [["name": "*", "user": ["tokenFile": "token"]]]])
    let webhooks: Value = [
      "apiVersion": "apiserver.config.k8s.io/v1", "kind": "WebhookAdmissionConfiguration",
      "kubeConfigFile": Value(login),
    ]
    let original = try files.configuration(
      ["name": "PodSecurity", "path": "security.yaml"], files.entry(plugin, folder: "policies"),
      ["name": "ValidatingAdmissionWebhook", "configuration": webhooks])
    let (path, root) = (files.directory.path + "/admission.yaml", machine.path + "/copy")
    try AdmissionCopy(of: original, at: path).install(below: root)

    try FileManager.default.removeItem(atPath: gone)
    let (copy, report) = try (AdmissionCopy(of: original, at: path), admission(original).report)
    try copy.check(against: original)
    try files.write("policies/broken.yaml", policy("broken", expression: "("))
    #expect(throws: (any Error).self) { try AdmissionCopy(of: original, at: path).check(against: original) }

    try FileManager.default.removeItem(atPath: files.directory.path)
    try copy.install(below: root)
    #expect(report.has("admissionRules"))
    #expect(try admission(AdmissionConfiguration(file: path, below: root)).report == report)
  }
}
