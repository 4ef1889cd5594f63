import ClusterSettings
import KubeAPI
import PKI
import Testing

@testable import Controllers

/// Who gets a certificate without asking anybody, and who doesn't.
@Suite("Certificates")
struct CertificatePlanTests {
  private func request(
    _ subject: String, _ organizations: [String] = ["system:nodes"],
    signer: String = CertificatePlan.nodeClientSigner, by user: String,
    groups: [String] = ["system:nodes"], usages: Value = ["digital signature", "client auth"],
    conditions: [String] = [], hosts: [String] = []
  ) throws -> Value {
    let pem = try SigningRequest.make(commonName: subject, organizations: organizations, hosts: hosts).request
    return [
      "spec": [
        "request": Value(Base64.encode(pem.utf8)), "signerName": Value(signer), "usages": usages,
        "username": Value(user), "groups": Value(groups),
      ],
      "status": ["conditions": .array(conditions.map { ["type": Value($0), "status": "True"] })],
    ]
  }

  private func decide(_ request: Value) -> CertificatePlan {
    CertificatePlan.decide(request) { $0 == "living" }
  }

  private func isApproved(_ request: Value) -> Bool {
    if case .approve = decide(request) { true } else { false }
  }

  @Test("a removed worker's name gets certificates that start after the revoked ones, by any clock")
  func afterRemoval() throws {
    var joining = try request("system:node:w", by: "system:bootstrap:abcdef")
    let wish = try SigningRequest(pem: CertificatePlan.text(joining))
    var revoked = RevokedWorkers()
    func start(at now: Int64) -> Int64? {
      let signing = CertificatePlan.signing(joining, for: wish, now: .init(secondsSinceEpoch: now), revoked: revoked)
      guard case .at(let time) = signing else { return nil }
      return time.secondsSinceEpoch - 300
    }
    #expect(start(at: 10_000) == 9_700)
    // The machine is removed again in the second in which it has joined.
    var last: Int64 = 9_700
    for _ in 0..<2 {
      revoked.revoke("w", usual: 9_700)
      #expect(revoked.contains("w", start: last) && !revoked.contains("other", start: last))
      last = try #require(start(at: 10_000))
      #expect(!revoked.contains("w", start: last) && start(at: 9_900) == last)
    }
    #expect(start(at: 20_000) == 19_700)
    #expect(start(at: 9_000) == nil, "the certificate would not be valid yet")
    joining["spec"]["extra"][RevokedWorkers.startKey] = ["9700"]
    #expect(start(at: 20_000) == nil, "a renewal from before the removal")
  }

  @Test("a bootstrap token makes a new node, never one that lives")
  func bootstrap() throws {
    let groups = ["system:bootstrappers"]
    #expect(isApproved(try request("system:node:new", by: "system:bootstrap:abcdef", groups: groups)))
    #expect(
      decide(try request("system:node:living", by: "system:bootstrap:abcdef", groups: groups)) == .leave)
    #expect(decide(try request("system:node:new", by: "somebody")) == .leave)
    #expect(
      decide(
        try request(
          "kubernetes-admin", ["system:masters"], by: "system:bootstrap:abcdef", groups: groups))
        == .leave)
  }

  @Test("a node renews its own certificates and nobody else's")
  func renewal() throws {
    #expect(isApproved(try request("system:node:living", by: "system:node:living")))
    #expect(decide(try request("system:node:other", by: "system:node:living")) == .leave)
    let serving: Value = ["digital signature", "server auth"]
    #expect(
      isApproved(
        try request(
          "system:node:living", signer: CertificatePlan.nodeServingSigner, by: "system:node:living",
          usages: serving)))
    #expect(
      decide(
        try request(
          "system:node:living", signer: CertificatePlan.nodeServingSigner,
          by: "system:bootstrap:abcdef", groups: ["system:bootstrappers"], usages: serving)) == .leave)
  }

  @Test func `a user who only has a node's name gets no certificate`() throws {
    #expect(decide(try request("system:node:living", by: "system:node:living", groups: [])) == .leave)
  }

  @Test(arguments: ["False", "Unknown", ""])
  func `an approval that isn't true signs nothing`(status: String) throws {
    var stored = try request("system:node:n", by: "system:node:n", conditions: ["Approved"])
    stored["status"]["conditions"][0]["status"] = Value(status)
    #expect(decide(stored) == .leave)
  }

  @Test("what is approved is signed, unless its signer doesn't sign such things")
  func signing() throws {
    let approved = ["Approved"]
    #expect(
      decide(try request("system:node:n", by: "x", conditions: approved)) == .sign)
    #expect(
      decide(
        try request(
          "jane", ["people"], signer: CertificatePlan.clientSigner, by: "jane", conditions: approved))
        == .sign)
    for wrong in [
      try request("jane", ["system:masters"], signer: CertificatePlan.clientSigner, by: "jane", conditions: approved),
      try request(
        "kube-apiserver-kubelet-client", [], signer: CertificatePlan.clientSigner, by: "jane", conditions: approved),
      try request("jane", by: "x", conditions: approved),
      try request("system:node:n", ["others"], by: "x", conditions: approved),
      try request("system:node:n", by: "x", usages: ["server auth"], conditions: approved),
    ] {
      guard case .fail = decide(wrong) else {
        Issue.record("\(decide(wrong))")
        continue
      }
    }
    #expect(decide(try request("system:node:n", by: "x", conditions: ["Denied"])) == .leave)
  }

  @Test("names are signed for people and for a kubelet's port, and never without a person's approval")
  func alternativeNames() throws {
    func serving(_ signer: String, _ hosts: [String], _ conditions: [String]) throws -> CertificatePlan {
      decide(
        try request(
          "system:node:n", signer: signer, by: "system:node:n", usages: ["digital signature", "server auth"],
          conditions: conditions, hosts: hosts))
    }
    let (kubelet, hosts) = (CertificatePlan.kubeletServingSigner, ["n", "192.0.2.1"])
    #expect(try serving(kubelet, hosts, []) == .leave)
    #expect(try serving(kubelet, hosts, ["Approved"]) == .sign)
    #expect(try serving(kubelet, [], ["Approved"]) == .fail(message: "DNS or IP subjectAltName is required"))
    #expect(try serving(CertificatePlan.nodeServingSigner, hosts, []) == .leave)
    #expect(try serving(CertificatePlan.nodeServingSigner, hosts, ["Approved"]) != .sign)
    #expect(decide(try request("system:node:n", by: "x", conditions: ["Approved"], hosts: hosts)) != .sign)
    let person = try request(
      "jane", [], signer: CertificatePlan.clientSigner, by: "x", conditions: ["Approved"], hosts: hosts)
    #expect(decide(person) == .sign)
  }

  @Test("cluster-info has the signatures of the tokens that may sign, and no others")
  func signatures() {
    func token(_ id: String, _ more: [String: String]) -> Value {
      var data: Value = [:]
      for (key, text) in more.merging(["token-id": id, "token-secret": "0123456789abcdef"], uniquingKeysWith: { $1 }) {
        data[key] = Value(Base64.encode(text.utf8))
      }
      return [
        "metadata": ["name": Value("bootstrap-token-\(id)"), "namespace": "kube-system"],
        "type": "bootstrap.kubernetes.io/token", "data": data,
      ]
    }
    let tokens = [
      token("abcdef", ["usage-bootstrap-signing": "true", "expiration": ""]), token("silent", [:]),
      token("passed", ["usage-bootstrap-signing": "true", "expiration": "1970-01-01T00:00:01Z"]),
    ]
    let data = BootstrapSigner.signed(
      ["kubeconfig": "text", "jws-kubeconfig-former": "x"], by: tokens, now: Timestamp(secondsSinceEpoch: 2))
    let signature: Value = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..v28Ea_KqmHOtFWksJ_4tbV6AFRNzMkrRUG_jsuLJz-4"
    #expect(data == ["kubeconfig": "text", "jws-kubeconfig-abcdef": signature])
  }

  @Test("a request stays for a day while it waits for approval or a signer, and for an hour once it is settled")
  func cleaning() {
    let start = Timestamp(secondsSinceEpoch: 1_000)
    let cases: [(condition: Value, certificate: Value, hours: Int?)] = [
      (nil, nil, 25), ("Approved", nil, 25), ("Approved", "eA==", 2), ("Denied", nil, 2), ("Failed", nil, 2),
      ("Reviewed", nil, nil),
    ]
    for (condition, certificate, hours) in cases {
      var request: Value = ["metadata": ["creationTimestamp": Value(start)], "status": ["certificate": certificate]]
      if !condition.isNull { request["status"]["conditions"] = [["type": condition, "lastUpdateTime": Value(start)]] }
      let first = (0..<50).first { CertificateController.isOld(request, now: start.adding(.seconds($0 * 3_600))) }
      #expect(first == hours, "\(condition)")
    }
  }

  @Test("a request that isn't one is never approved")
  func garbage() {
    let garbage: Value = [
      "spec": [
        "request": Value(Base64.encode("-----BEGIN CERTIFICATE REQUEST-----".utf8)),
        "signerName": Value(CertificatePlan.nodeClientSigner),
        "groups": ["system:bootstrappers"],
      ]
    ]
    #expect(decide(garbage) == .leave)
  }

  @Test func `the signer sees a group that is written as a BMPString`() throws {
    let pem = """
      -----BEGIN CERTIFICATE REQUEST-----
      MIIBEjCBuAIBADBWMRUwEwYDVQQKDAxzeXN0ZW06bm9kZXMxJTAjBgNVBAoeHABz
      AHkAcwB0AGUAbQA6AG0AYQBzAHQAZQByAHMxFjAUBgNVBAMMDXN5c3RlbTpub2Rl
      Om4wWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQSUNt9mamtWkAp+Wfub4VBocGL
      7Xb5jWGHkm+b7omd4g180W63AcqmQvUFurk9/MjxM0oTQlL9aDcK7Zao1YaCoAAw
      CgYIKoZIzj0EAwIDSQAwRgIhAOZXxodFpdLj+VG0Uh58mPXK2cxqRB2hKQ12I2h6
      pG7uAiEA8DukA8hUVgI/hEgrcd1Bm5xVxwHudPQz4t39cloracU=
      -----END CERTIFICATE REQUEST-----
      """
    #expect(try SigningRequest(pem: pem).organizations == ["system:nodes", "system:masters"])
    var renewal = try request("system:node:n", by: "system:node:n")
    renewal["spec"]["request"] = Value(Base64.encode(pem.utf8))
    #expect(decide(renewal) == .leave)
  }

  @Test func `a request is signed once`() throws {
    var approved = try request("system:node:new", by: "system:node:new", conditions: ["Approved"])
    #expect(decide(approved) == .sign)
    approved["status"]["certificate"] = "c2lnbmVk"
    #expect(decide(approved) == .leave)
  }
}
