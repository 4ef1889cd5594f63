import ClusterPlan
import Foundation
import KubeAPI
import Linux
import NodeAgent
import PKI
import Primitives
import RequestHandlers
import Testing
import X509

@testable import Machines

@Suite("The keys of a certificate rotation")
final class RotatingKeysTests {
  private let directory: String = NSTemporaryDirectory() + "martlet-" + UUID().uuidString
  private let nextTokenKey: TokenKeyFile
  private var pki: SecretFiles { SecretFiles(directory: directory + "/pki") }

  init() throws { nextTokenKey = try .generate(isRSA: false) }

  deinit { try? FileManager.default.removeItem(atPath: directory) }

  /// Simulates a machine's start. Returns, for each CA, the trusted CA certificates and the certificate presented.
  @discardableResult
  private func start(now: Date = Date()) throws -> [(trusted: String, shown: String)] {
    try RotatingKeys.installStaged(in: directory)
    let cluster = try ClusterPKI(directory: directory, now: now)
    let (store, proxy) = (try cluster.store(), try cluster.frontProxy())
    _ = (try cluster.ensureTokenKey(), try cluster.ensureAdminToken())
    return [
      (cluster.authorityPEM, try cluster.ensureNode(name: "a", addresses: []).certificatePEM),
      (store.authorityPEM, try store.ensureStoreMember(hosts: ["10.0.0.1"]).certificatePEM),
      (proxy.authorityPEM, try proxy.ensureFrontProxyClient().certificatePEM),
    ]
  }

  private func next(_ step: RotationPlan.Step) throws -> RotatingKeys {
    let keys = try RotatingKeys(directory: directory)
    return try keys.open(keys.seal(keys.taking(step, serial: keys.serial + 1, now: Date(), tokenKey: nextTokenKey)))
  }

  private func accepts(_ trusted: String, _ shown: String) -> Bool {
    let leaf = CABundle(shown).certificates[0]
    return CABundle(trusted).certificates.contains { $0.publicKey.isValidSignature(leaf.signature, for: leaf) }
  }

  @Test("machines that are one step apart accept each other; in the end no old certificate is accepted")
  func steps() throws {
    let first = try start()
    let token = try pki.read("admin.token")
    var before = first
    for step in RotationPlan.Step.allCases {
      try next(step).stage(in: directory)
      let after = try start()
      for (old, new) in zip(before, after) {
        #expect(accepts(old.trusted, new.shown) && accepts(new.trusted, old.shown), "\(step)")
        #expect((old.shown != new.shown) == step.issuesCertificates, "\(step)")
      }
      let tokenKeys: TokenKeyFile = try RotatingKeys(directory: directory).tokenKeys
      #expect((tokenKeys.signer == nextTokenKey.signer) == (step != .renew), "\(step)")
      #expect(tokenKeys.trustsOthers == (step != .drop), "\(step)")
      before = after
    }
    for (old, new) in zip(first, before) { #expect(!accepts(new.trusted, old.shown)) }
    #expect(try pki.read("admin.token") != token)
    #expect(try pki.read("ca.next.key") == nil)
    let bundle = CABundle(before[0].trusted)
    #expect(bundle.hasOrHad(hash: try CertificateText.publicKeyHash(first[0].trusted), directory: directory))
    #expect(!bundle.hasOrHad(hash: try CertificateText.publicKeyHash(first[1].trusted), directory: directory))
  }

  @Test("a power loss between a CA's key and its certificate is mended by the next start")
  func interrupted() throws {
    try start()
    try next(.trust).stage(in: directory)
    try start()
    let keys = try next(.sign)
    try keys.stage(in: directory)
    try pki.write("ca.key", #require(keys.files["ca.key"]))
    #expect(throws: PKIError.self) { try ClusterPKI(directory: directory) }
    try start()
    #expect(try RotatingKeys(directory: directory) == keys)
  }

  @Test("sealed keys open only with the CA's key, unchanged, and once")
  func sealing() throws {
    try start()
    let (old, trusting) = (try RotatingKeys(directory: directory), try next(.trust))
    let signing = try trusting.taking(.sign, serial: 2, now: Date())
    var sealed = try old.seal(trusting)
    #expect(throws: StartFailure.self) { try trusting.open(sealed) }
    #expect(throws: StartFailure.self) { try old.open(signing.seal(trusting)) }
    sealed[sealed.startIndex + 20] ^= 1
    #expect(throws: StartFailure.self) { try old.open(sealed) }
  }

  @Test("a node takes only an order that its CA has signed for it")
  func nodeOrder() throws {
    try start()
    let keys = try RotatingKeys(directory: directory)
    let order = NodeOrder(serial: 7, renews: true, bundle: try next(.trust).bundle)
    func received(signedBy authority: CertificateAuthority, uid: Value = "1", prefix: String = "") throws -> NodeOrder?
    {
      var node = try order.patch(for: ["metadata": ["uid": "1"]], signedBy: authority)
      let text = try #require(node["metadata"]["annotations"]["martlet.io/certificate-order"].string)
      node["metadata"] = ["uid": uid, "annotations": ["martlet.io/certificate-order": Value(prefix + text)]]
      return NodeOrder(on: node, trusting: CABundle(keys.bundle))
    }
    #expect(try received(signedBy: keys.authority()) == order)
    #expect(try received(signedBy: keys.authority(), uid: "2") == nil)
    #expect(try received(signedBy: keys.authority(), prefix: "9") == nil)
    #expect(try received(signedBy: CertificateAuthority(commonName: "martlet-ca", now: Date(), validity: 60)) == nil)
  }

  @Test("the answers of release 0.4 show that it can't follow a change of the token key")
  func earlierRelease() throws {
    let report: Data = Data(#"{"address": "10.0.0.2", "call": "a", "serial": 7, "nodes": []}"#.utf8)
    #expect(try JSONDecoder().decode(RotationRecords.Report.self, from: report).replacesTokenKey == nil)
    let order: NodeOrder = NodeOrder(serial: 7, renews: true, bundle: "")
    let node: Value = ["metadata": ["annotations": ["martlet.io/certificate-serial": "7"]]]
    #expect(order.isDone(by: node) && !order.hasRenewedTokens(on: node))
  }

  @Test("an expired CA names its way out, which keeps its key")
  func expired() throws {
    let old = try start(now: Date() - ClusterPKI.validity - 86_400)
    let error = #expect(throws: PKIError.self) { try start() }
    #expect(error?.description.contains("martlet certificate renew-ca --data-dir \(directory)") == true)
    #expect(CertificateInventory(directory: directory).entries.count { $0.end < Date() } == 6)
    #expect(try RotatingKeys(directory: directory).extendAuthorities(in: directory).count == 3)
    for (old, new) in zip(old, try start()) { #expect(accepts(old.trusted, new.shown)) }
    try pki.write("broken.crt", "text")
    let inventory = CertificateInventory(directory: directory)
    #expect(inventory.entries.count { $0.end > Date() + 3_000 * 86_400 } == 6)
    #expect(inventory.unreadable == ["pki/broken.crt"])
  }
}
