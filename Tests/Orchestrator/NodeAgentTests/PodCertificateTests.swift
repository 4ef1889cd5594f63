import Containers
import KubeAPI
import PKI
import Testing

@testable import NodeAgent

@Suite("Pod certificates and trust bundles") struct PodCertificateTests {
  private static let start: Timestamp = Timestamp(secondsSinceEpoch: 1_800_000_000)

  private func at(_ seconds: Int) -> Timestamp { Self.start.adding(.seconds(seconds)) }

  private func pem(_ body: String, _ label: String = "CERTIFICATE") -> String {
    "-----BEGIN \(label)-----\n\(body)\n-----END \(label)-----\n"
  }

  /// A request with a certificate of an hour, to be renewed after half of that.
  private func request(_ type: String) -> Value {
    let condition: Value = ["type": Value(type), "status": "True", "reason": "Policy", "message": "not \"you\""]
    let status: Value = [
      "conditions": [condition], "certificateChain": Value("a comment\n" + pem("Key: value\n\nAAAA")),
      "notBefore": Value(at(0)), "beginRefreshAt": Value(at(1_800)), "notAfter": Value(at(3_600)),
    ]
    return ["metadata": ["namespace": "n", "name": "req-a"], "status": status]
  }

  private func issued(at seconds: Int = 0, chance: Double = 0) -> CertificateRenewal {
    var renewal: CertificateRenewal = CertificateRenewal(now: at(seconds))
    _ = renewal.receive(request("Issued"), key: "key", now: at(seconds), chance: chance)
    return renewal
  }

  @Test(arguments: [PodKey.Kind.p256, .p384, .p521, .ed25519, .rsa3072])
  func `a key is PKCS 8, and signs its stub`(kind: PodKey.Kind) throws {
    let key: PodKey = try PodKey(kind)
    #expect(key.pem.hasPrefix("-----BEGIN PRIVATE KEY-----\n") && key.pem.hasSuffix("-----END PRIVATE KEY-----\n"))
    #expect(try SigningRequest(pem: pem(Base64.encode(key.stubRequest), "CERTIFICATE REQUEST")).commonName.isEmpty)
  }

  @Test func `a certificate is renewed when its signer says, and warns once when that fails`() {
    var renewal: CertificateRenewal = CertificateRenewal(now: at(0))
    let answer: CertificateRenewal.Answer = renewal.receive([:], key: "key", now: at(0), chance: 0)
    #expect(answer == .pending && renewal.timeToRequest(at: at(0)) == .zero)
    #expect(renewal.state(at: at(9_000)) == "not_yet_issued")
    renewal = issued()
    #expect(renewal.credential == PodCredential(key: "key", chain: pem("AAAA")))
    #expect(renewal.timeToRequest(at: at(800)) == .seconds(1_000))
    let times: [Timestamp] = [2_400, 2_401, 2_500, 3_601, 3_700].map(at)
    let reasons: [[String]] = times.map { renewal.warnings(at: $0).map(\.reason) }
    #expect(reasons == [[], ["CertificateOverdueForRefresh"], [], ["CertificateExpired"], []])
    #expect(times.map(renewal.state) == ["fresh", "overdue_for_refresh", "overdue_for_refresh", "expired", "expired"])
    _ = renewal.receive(request("Issued"), key: "next", now: at(0), chance: 0)
    let again: Int = renewal.warnings(at: at(3_601)).count
    #expect(renewal.credential?.key == "next" && again == 2)
  }

  @Test func `a wrong clock neither delays nor hurries renewals without bound`() {
    #expect(issued(chance: 1).timeToRequest(at: at(0)) == .seconds(1_818))
    #expect(issued(at: -86_400).timeToRequest(at: at(-86_400)) == .seconds(1_800))
    #expect(issued(at: 86_400).timeToRequest(at: at(86_400)) == .seconds(60))
  }

  @Test(arguments: [("Denied", "was denied"), ("Failed", "failed")])
  func `a refusal is final, and leaves the last certificate`(type: String, verb: String) {
    var renewal: CertificateRenewal = issued()
    let answer: CertificateRenewal.Answer = renewal.receive(request(type), key: "next", now: at(1_800), chance: 0)
    let message: String = #"PodCertificateRequest n/req-a \#(verb), reason="Policy", message="not \"you\"""#
    #expect(answer == .refused(.init(reason: type, message: message)))
    #expect(renewal.timeToRequest(at: at(1_800)) == nil && renewal.credential?.key == "key")
    #expect(renewal.state(at: at(1_800)) == type.lowercased())
  }

  @Test(arguments: 1..<8) func `a restarted agent takes over what any combination of paths shows`(paths: Int) {
    var source: Value = [:]
    for (bit, field) in ["credentialBundlePath", "keyPath", "certificateChainPath"].enumerated()
    where paths >> bit & 1 == 1 { source[field] = Value(field) }
    let credential: PodCredential = PodCredential(key: pem("KKKK", "PRIVATE KEY"), chain: pem("AAAA") + pem("BBBB"))
    let files: [(path: String, content: String)] = credential.files(for: source)
    let found: PodCredential? = PodCredential(for: source) { path in files.first { $0.path == path }?.content }
    #expect(files.count == paths.nonzeroBitCount)
    #expect(found?.files(for: source).map(\.content) == files.map(\.content))
    #expect(CertificateRenewal(inherited: found, now: at(0)).timeToRequest(at: at(0)) == .zero)
    for text in [nil, "", "something else"] as [String?] { #expect(PodCredential(for: source) { _ in text } == nil) }
  }

  @Test func `bundles are selected by name, or by signer and labels`() throws {
    func bundle(_ name: String, _ signer: String, _ labels: Value, _ text: String) -> Value {
      [
        "metadata": ["name": Value(name), "labels": labels],
        "spec": ["signerName": Value(signer), "trustBundle": Value(text)],
      ]
    }
    let bundles: [Value] = [
      bundle("one", "a/s", ["live": "yes"], pem("BBBB") + "a comment\n" + pem("AAAA")),
      bundle("two", "a/s", [:], pem("CCCC") + pem("AAAA")), bundle("other", "b/s", ["live": "yes"], pem("DDDD")),
    ]
    func text(_ source: Value) throws -> String { try TrustAnchors.text(for: source, among: bundles) }
    #expect(try text(["name": "other"]) == pem("DDDD"))
    #expect(try text(["signerName": "a/s", "labelSelector": [:]]) == pem("AAAA") + pem("BBBB") + pem("CCCC"))
    let live: Value = ["signerName": "a/s", "labelSelector": ["matchLabels": ["live": "yes"]]]
    #expect(try text(live) == pem("AAAA") + pem("BBBB"))
    for var source in [["name": "none"], ["signerName": "a/s"], ["signerName": "c/s", "labelSelector": [:]]] as [Value]
    {
      #expect(throws: PreparationError.self) { try text(source) }
      source["optional"] = true
      #expect(try text(source).isEmpty)
    }
  }
}
