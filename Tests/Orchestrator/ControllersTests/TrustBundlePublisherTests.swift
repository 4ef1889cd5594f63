import Foundation
import KubeAPI
import PKI
import Testing

@testable import Controllers

@Suite struct TrustBundlePublisherTests {
  private func makeCA() throws -> String {
    try CertificateText.pem(CertificateAuthority(commonName: "ca", now: Date(), validity: 3_600).certificate)
  }

  private func created(for certificates: String, among all: [Value] = []) -> Value {
    guard case .create(let bundle)? = TrustBundlePublisher.plan(certificates, among: all).first else { return .null }
    return bundle
  }

  @Test func `a rotation creates the new bundle before it deletes the old one`() throws {
    let (old, new): (String, String) = (try makeCA(), try makeCA())
    let first: Value = created(for: old)
    #expect(first["spec"]["trustBundle"] == Value(old))
    #expect(AnyObjectView(first).name.count == "kubernetes.io:kube-apiserver-serving:".count + 24)
    #expect(TrustBundlePublisher.plan(old, among: [first]).isEmpty)
    let second: Value = created(for: old + new)
    #expect(TrustBundlePublisher.plan(old + new, among: [first]) == [.create(second)])
    let foreign: Value = ["metadata": ["name": "example.com:a:b"], "spec": ["signerName": "example.com/a"]]
    #expect(TrustBundlePublisher.plan(old + new, among: [first, second, foreign]) == [.delete(first)])
  }

  @Test func `an edited bundle gets its text back`() throws {
    let text: String = try makeCA()
    var edited: Value = created(for: text)
    edited["spec"]["trustBundle"] = Value(try makeCA())
    #expect(TrustBundlePublisher.plan(text, among: [edited]) == [.update(created(for: text))])
  }

  @Test func `only CAs are published, each once`() throws {
    let text: String = try makeCA()
    let leaf = try CertificateText.selfSigned(commonName: "server", hosts: ["localhost"], seconds: 60)
    #expect(created(for: leaf.certificate + leaf.key + text + text) == created(for: text))
    #expect(TrustBundlePublisher.plan(leaf.certificate, among: [created(for: text)]).isEmpty)
  }
}
