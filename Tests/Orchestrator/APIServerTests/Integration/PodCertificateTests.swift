import Foundation
import KubeAPI
import KubeClient
import PKI
import TestKit
import Testing

@testable import RequestHandlers

/// ClusterTrustBundles and PodCertificateRequests, as an administrator, a node and a signer use them.
@Suite(.timeLimit(.minutes(3)), .needs("curl"))
struct PodCertificateTests {
  @Test func cases() async throws {
    try await ServerFixture.with(version: .v137) { server, admin in
      let token: Value = try await admin.create(
        .serviceAccounts, namespace: "default", ["spec": [:]], name: "default", subresource: "token")
      let cases: Cases = Cases(
        admin: admin, node: try server.client(of: "node-node-1.kubeconfig"),
        signer: try server.client(token: token["status"]["token"].string ?? ""),
        ca: try CertificateAuthority(commonName: "ca", now: Date(), validity: 1_000_000))
      try await cases.grant(["create", "update", "patch"], ["clustertrustbundles", "podcertificaterequests/status"])
      try await cases.bundles()
      let (request, key): (Value, SigningRequest) = try await cases.requests()
      try await cases.answers(to: request, key)
    }
  }

  @Test func `PEM blocks are those that Go finds`() {
    let block: String = "-----BEGIN A-----\r\nAQID\r\n-----END A----- \r\n"
    #expect(PEMBlock.all(in: "text\n" + block + block).map(\.der) == [[1, 2, 3], [1, 2, 3]])
    #expect(PEMBlock.all(in: " " + block).isEmpty)
    #expect(PEMBlock.all(in: "-----BEGIN A-----\nAQID\n-----END B-----\n").isEmpty)
    #expect(PEMBlock.all(in: "-----BEGIN A-----\nKey: value\n\nAQID\n-----END A-----").map(\.hasHeaders) == [true])
  }

  @Test func mailboxes() {
    #expect(["a.b@example.com", "Ann <a@b>", "\"a b\"@c"].allSatisfy(IssuedChain.isMailbox))
    #expect(!["", "a", "a@", "a@@b", "a..b@c", "a b@c"].contains(where: IssuedChain.isMailbox))
  }
}

private struct Cases {
  let admin: APIClient
  let node: APIClient
  /// The default service account.
  let signer: APIClient
  let ca: CertificateAuthority

  private func expect(
    _ code: Int, _ text: String, at location: SourceLocation = #_sourceLocation, _ request: () async throws -> Value
  ) async throws {
    let refusal: StatusError? = try await statusOfRefusal(request)
    #expect(refusal?.code == code, sourceLocation: location)
    #expect(refusal?.message.contains(text) == true, "\(refusal?.message ?? "")", sourceLocation: location)
  }

  /// Gives the signer and the node a right.
  func grant(_ verbs: [String], _ resources: [String], names: [String] = []) async throws {
    let group: String = "rbac.authorization.k8s.io"
    func type(_ kind: String) -> ResourceType {
      ResourceType(
        GroupVersionKind(group: group, version: "v1", kind: kind), plural: kind.lowercased() + "s", isNamespaced: false)
    }
    let metadata: Value = ["name": Value(verbs[0])]
    let rule: Value = [
      "verbs": Value(verbs), "apiGroups": ["certificates.k8s.io"], "resources": Value(resources),
      "resourceNames": Value(names),
    ]
    let subjects: Value = [
      ["kind": "ServiceAccount", "namespace": "default", "name": "default"], ["kind": "Group", "name": "system:nodes"],
    ]
    try await admin.create(type("ClusterRole"), ["metadata": metadata, "rules": [rule]])
    try await admin.create(
      type("ClusterRoleBinding"),
      ["metadata": metadata, "roleRef": ["kind": "ClusterRole", "name": metadata["name"]], "subjects": subjects])
    _ = try await admin.list(.nodes)
  }

  func bundles() async throws {
    let text: String = try CertificateText.pem(ca.certificate)
    func create(_ name: Value, _ text: String, of owner: Value = "") async throws -> Value {
      try await signer.create(
        .clusterTrustBundles, ["metadata": ["name": name], "spec": ["signerName": owner, "trustBundle": Value(text)]])
    }
    let leaf = try CertificateText.selfSigned(commonName: "a", hosts: ["a"], seconds: 60)
    try await expect(422, "at least one trust anchor") { try await create("a", "") }
    try await expect(422, "entry 1 does not have the CA bit set") { try await create("a", text + leaf.certificate) }
    try await expect(422, "entry 0 has bad block type: PRIVATE KEY") { try await create("a", leaf.key) }
    try await expect(422, "duplicate trust anchor (indices [0 1])") { try await create("a", text + text) }
    try await expect(422, "must not have \":\"") { try await create("a.io:b:c", text) }
    try await expect(422, "named with prefix a.io:b:") { try await create("c", text, of: "a.io/b") }
    try await expect(403, "not permitted to attest") { try await create("a.io:b:c", text, of: "a.io/b") }
    _ = try await create("plain", text)
    try await grant(["attest"], ["signers"], names: ["a.io/*"])
    _ = try await create("a.io:b:c", text, of: "a.io/b")
    try await expect(422, "field is immutable") {
      try await admin.patch(.clusterTrustBundles, name: "a.io:b:c", .merge, ["spec": ["signerName": "a.io/c"]])
    }
    let selected: Value = try await node.list(.clusterTrustBundles, fieldSelector: "spec.signerName=a.io/b")
    #expect(selected["items"].elements.count == 1)
  }

  func requests() async throws -> (Value, SigningRequest) {
    let own: Value = try await admin.create(.nodes, ["metadata": ["name": "node-1"]])
    let account: Value = try await admin.get(.serviceAccounts, namespace: "default", name: "default")
    let source: Value = ["podCertificate": ["signerName": "a.io/b", "keyType": "ECDSAP256", "keyPath": "key"]]
    var uids: [Value] = []
    for name: Value in ["node-1", "node-2"] {
      let spec: Value = [
        "nodeName": name, "containers": [["name": "c", "image": "i"]],
        "volumes": [["name": "v", "projected": ["sources": [source]]]],
      ]
      let pod: Value = try await admin.create(.pods, namespace: "default", ["metadata": ["name": name], "spec": spec])
      uids.append(pod["metadata"]["uid"])
    }
    let pem: String = try SigningRequest.make(commonName: "stub", organizations: []).request
    var der: [UInt8] = try #require(PEMBlock.all(in: pem).first).der
    let spec: Value = [
      "signerName": "a.io/b", "podName": "node-1", "podUID": uids[0], "nodeName": "node-1",
      "nodeUID": own["metadata"]["uid"], "serviceAccountName": "default",
      "serviceAccountUID": account["metadata"]["uid"], "stubPKCS10Request": Value(Base64.encode(der)),
    ]
    func create(_ changes: Value, by client: APIClient? = nil) async throws -> Value {
      var request: Value = ["metadata": ["generateName": "r-"], "spec": spec]
      for change in changes.members { request["spec"][change.key] = change.value }
      return try await (client ?? node).create(.podCertificateRequests, namespace: "default", request)
    }
    try await expect(403, "not the requesting node") { try await create(["nodeName": "node-2"]) }
    try await expect(403, "is not running on node") { try await create(["podName": "node-2", "podUID": uids[1]]) }
    try await expect(403, "differs from running pod") { try await create(["serviceAccountName": "other"]) }
    for field in ["podUID", "nodeUID", "serviceAccountUID"] {
      try await expect(500, "\"former\"") { try await create([field: "former"]) }
    }
    try await expect(403, "does not mount") { try await create(["signerName": "a.io/c"]) }
    try await grant(["request-serviceaccounts-podcertificate-signer"], ["a.io:c"], names: ["default"])
    _ = try await create(["signerName": "a.io/c"])
    try await expect(422, "must be a valid PKCS#10 CSR") { try await create(["stubPKCS10Request": "AQID"]) }
    der[der.count - 1] ^= 1
    try await expect(422, "invalid signature") { try await create(["stubPKCS10Request": Value(Base64.encode(der))]) }

    let foreign: String = AnyObjectView(try await create(["nodeName": "node-2"], by: admin)).name
    try await expect(403, "no relationship") {
      try await node.get(.podCertificateRequests, namespace: "default", name: foreign)
    }
    try await expect(403, "with nodeName field selector") { try await node.list(.podCertificateRequests) }
    let request: Value = try await create([:])
    #expect(request["spec"]["maxExpirationSeconds"] == 86_400)
    _ = try await node.get(.podCertificateRequests, namespace: "default", name: AnyObjectView(request).name)
    let listed: Value = try await node.list(.podCertificateRequests, fieldSelector: "spec.nodeName=node-1")
    #expect(listed["items"].elements.count == 2)
    return (request, try SigningRequest(pem: pem))
  }

  func answers(to request: Value, _ key: SigningRequest) async throws {
    /// The CA dates a certificate back by its allowance for clock skew.
    func issued(to key: SigningRequest, seconds: Int64 = 7_200, age: Int64 = 0) throws -> Value {
      let start: Timestamp = Timestamp(secondsSinceEpoch: Timestamp.now.secondsSinceEpoch - age)
      let skew: TimeInterval = CertificateAuthority.clockSkew
      let leaf = try key.certificate(
        by: ca, usages: [], now: start.date + skew, validity: Double(seconds) - skew)
      let condition: Value = ["type": "Issued", "status": "True", "reason": "Ok", "lastTransitionTime": Value(start)]
      return [
        "conditions": [condition], "certificateChain": Value(try CertificateText.pem(leaf)), "notBefore": Value(start),
        "beginRefreshAt": Value(start.adding(.seconds(600))), "notAfter": Value(start.adding(.seconds(seconds))),
      ]
    }
    func write(_ status: Value, _ changes: Value = [:], by client: APIClient? = nil) async throws -> Value {
      var status: Value = status
      for change in changes.members { status[change.key] = change.value }
      return try await (client ?? signer).patch(
        .podCertificateRequests, namespace: "default", name: AnyObjectView(request).name, .merge, ["status": status],
        subresource: "status")
    }
    let good: Value = try issued(to: key)
    let other = try SigningRequest(pem: SigningRequest.make(commonName: "other", organizations: []).request)
    try await expect(422, "not issued to the requested public key") { try await write(issued(to: other)) }
    try await expect(422, "must be >= 1 hour") { try await write(issued(to: key, seconds: 3_599)) }
    try await expect(422, "<= spec.maxExpirationSeconds") { try await write(issued(to: key, seconds: 86_401)) }
    try await expect(422, "within 5 minutes") { try await write(issued(to: key, age: 301)) }
    try await expect(422, "10 minutes before") { try await write(good, ["beginRefreshAt": good["notAfter"]]) }
    try await expect(422, "NotAfter time encoded") { try await write(good, ["notAfter": good["notBefore"]]) }
    try await expect(422, "immutable unless") { try await write(good, ["conditions": []]) }
    var denied: Value = good
    denied["conditions"][0]["type"] = "Denied"
    try await expect(422, "must be empty when denying") { try await write(denied) }
    try await expect(422, "is not permitted to \"sign\"") { try await write(good) }
    try await grant(["sign"], ["signers"], names: ["a.io/b"])
    // No role lets a node answer a request.
    try await expect(403, "unexpected operation UPDATE") { try await write(good, by: node) }
    let stored: Value = try await write(good)
    #expect(stored["status"]["conditions"][0]["message"] == "")
    _ = try await write(good)
    try await expect(422, "immutable after") { try await write(issued(to: key)) }
  }
}
