import KubeAPI
import KubeYAML
import Testing

@testable import CommonKinds

@Suite struct CertificateProjectionTests {
  private func errors(_ yaml: String, isBundle: Bool) throws -> [String] {
    let source: Value = try YAML.parse(Array("{\(yaml)}".utf8))
    var validation: PodValidation = PodValidation()
    var files: PodValidation.ProjectedFiles = .init(volume: FieldPath("v"), paths: ["taken"])
    if isBundle {
      validation.validate(trustBundle: source, FieldPath("s"), &files)
    } else {
      validation.validate(podCertificate: source, FieldPath("s"), &files)
    }
    return validation.errors.all.map(\.description)
  }

  @Test(arguments: [
    ("name: roots, path: a", ""), ("name: 'a.io:b:c', path: a", ""),
    ("signerName: a.io/b, labelSelector: {}, path: a", ""), ("path: a", "either name or signerName"),
    ("name: a, signerName: a.io/b, path: a", "only one of"), ("name: 'a.io:b:C', path: a", "clustertrustbundlename"),
    ("name: a, labelSelector: {}, path: a", "must be unset"), ("signerName: io/b, path: a", "two segments"),
    ("signerName: a.io/B, path: a", "validating label \"B\""), ("name: a", "s.path: Required"),
    ("name: a, path: ../a", "must not contain '..'"), ("name: a, path: taken", "conflicting duplicate paths"),
  ])
  func bundle(source: String, problem: String) throws {
    let found: [String] = try errors(source, isBundle: true)
    #expect(found.map { $0.contains(problem) } == (problem.isEmpty ? [] : [true]), "\(found)")
  }

  @Test(arguments: [
    ("signerName: a.io/b, keyPath: k, maxExpirationSeconds: 7862400, userAnnotations: {A.io/b: c}", ""),
    ("signerName: a.io/b, keyPath: k, maxExpirationSeconds: 3599", ">= 3600"),
    ("signerName: a.kubernetes.io/b, keyPath: k, maxExpirationSeconds: 86401", "<= 86400"),
    ("signerName: notkubernetes.io/b, keyPath: k, maxExpirationSeconds: 86401", ""),
    ("signerName: a.io/b, keyPath: k, userAnnotations: {b: c}", "domain-prefixed"),
    ("signerName: a.io/b, keyPath: k, certificateChainPath: k", "conflicting duplicate paths"),
    ("signerName: a.io/b, credentialBundlePath: /k", "relative"), ("signerName: a.io/b", "at least one of"),
    ("keyPath: k", "s.signerName: Required"),
  ])
  func certificate(source: String, problem: String) throws {
    let found: [String] = try errors("keyType: ED25519, " + source, isBundle: false)
    #expect(found.map { $0.contains(problem) } == (problem.isEmpty ? [] : [true]), "\(found)")
  }
}
