import KubeAPI
import KubeClient
import SimulatedMachines

/// ClusterTrustBundles that compete with the published one, and PodCertificateRequests that no signer answers.
enum TrustObjects {
  /// Far below the default, so that runs see requests expire.
  static let requestLifetime: Duration = .seconds(40)
  fileprivate static let signer: Value = "kubernetes.io/kube-apiserver-serving"
  fileprivate static let app: String = "unanswered"

  /// Two CAs. They are constants, because a seed must always give the same names and writes.
  fileprivate static let anchors: [String] = [
    """
    -----BEGIN CERTIFICATE-----
    MIHbMIGOoAMCAQICAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWEwIBcNMjcwMTA1MTUy
    NjE3WhgPMjEyNjEyMTIxNTI2MTdaMAwxCjAIBgNVBAMMAWEwKjAFBgMrZXADIQBR
    pqLldAOCQA51xRPA1d8NoPplDVDggMhLi+nNxOm2JKMTMBEwDwYDVR0TAQH/BAUw
    AwEB/zAFBgMrZXADQQDZQc742EM/sl1ozlB4qZtfQjXf5S3UtlsKsPNeMp7UjCtU
    RTMTcI4tQ+usU6GK1DB+ZBf0QsOWvG/wdUi4r5wF
    -----END CERTIFICATE-----

    """,
    """
    -----BEGIN CERTIFICATE-----
    MIHbMIGOoAMCAQICAQEwBQYDK2VwMAwxCjAIBgNVBAMMAWIwIBcNMjcwMTA1MTUy
    NjE3WhgPMjEyNjEyMTIxNTI2MTdaMAwxCjAIBgNVBAMMAWIwKjAFBgMrZXADIQD3
    STqBc3/kxY/dUpcduzBcbiPWlYisKRab5f6ZkZvVgqMTMBEwDwYDVR0TAQH/BAUw
    AwEB/zAFBgMrZXADQQCWUIiN/aQQ5wXGiw9br+NOVvwQI7hGqEnOk3K6boluXQwb
    sJEGa5o1A5qDyOd0MTa36XLmj0nqDG8NR/iYjusN
    -----END CERTIFICATE-----

    """,
  ]
  fileprivate static let stub: String = """
    MH8wMwIBADAAMCowBQYDK2VwAyEAUaai5XQDgkAOdcUTwNXfDaD6ZQ1Q4IDIS4vpzcTptiSgADAFBgMrZXADQQArTdC3IgTxQZdh\
    gEThBz8RC4+29gIEBk+hX4w8zuuLpmQzLTGPZ9Mp/fE5BkkKbcKf68opCiUb3uOjTF0NeXsL
    """

  /// The machines are in the midst of a rotation, so each change of the leader replaces the published bundle.
  static func rootCertificates(on machine: SimulatedMachine) -> String {
    machine.name.hasSuffix("1") ? anchors[0] : anchors.joined()
  }

  /// The controllers delete no bundle of another signer, and no young request, even under the name of an old one.
  static func check(_ write: Write, _ story: Story) {
    guard write.isRemoval, write.program == .controllers else { return }
    if write.kind == "ClusterTrustBundle" {
      story.check(write.object.spec["signerName"] == signer, .reasons, write.object, "is not the publisher's")
    }
    guard write.kind == "PodCertificateRequest", write.object.app == app,
      !story.faults.contains(where: { $0.text.contains("clock") })
    else { return }
    let created: Int64 = write.old["metadata"]["creationTimestamp"].timestamp?.secondsSinceEpoch ?? 0
    let age: Duration = world.epoch + write.time - .seconds(created)
    story.check(age >= requestLifetime, .reasons, write.object, "is deleted at the age of \(age)")
  }

  /// At rest no request is left, and the signer has one bundle, with the CAs that pods get from their ConfigMap.
  static func difference(of object: AnyObjectView, _ kind: String, in state: ClusterState) -> String? {
    if kind == "PodCertificateRequest" { return "is not cleaned up" }
    // This binding exists exactly if the cluster's version has bundles.
    guard object.name == "system:cluster-trust-bundle-discovery" else { return nil }
    let texts: [Value] = state.all("ClusterTrustBundle").filter { $0.spec["signerName"] == signer }
      .map { $0.spec["trustBundle"] }
    let wanted: Value = state.find("ConfigMap", "default", named: "kube-root-ca.crt")?.object["data"]["ca.crt"] ?? .null
    return texts == [wanted] ? nil : "leads to \(texts.count) bundles of the API server, not just the current one"
  }
}

extension User {
  func useTrustBundles() async throws {
    let anchor: Value = Value(TrustObjects.anchors[1])
    if oneIn(2), var bundle: Value = pick(from: state.all("ClusterTrustBundle"))?.object {
      bundle["spec"]["trustBundle"] = anchor
      if oneIn(2) { try await client.update(.clusterTrustBundles, bundle) }
      if oneIn(2) { try await client.delete(.clusterTrustBundles, name: AnyObjectView(bundle).name) }
      return
    }
    let signer: Value = pick(TrustObjects.signer, "example.com/other", .null)
    let prefix: String = signer.string.map { String($0.map { $0 == "/" ? ":" : $0 }) + ":" } ?? ""
    var bundle: Value = ["metadata": ["name": Value(prefix + "stray")], "spec": ["trustBundle": anchor]]
    bundle["spec"]["signerName"] = signer
    try await client.create(.clusterTrustBundles, bundle)
  }

  func requestPodCertificate() async throws {
    var spec: Value = ["signerName": "example.com/absent", "stubPKCS10Request": Value(TrustObjects.stub)]
    for subject in ["pod", "serviceAccount", "node"] { (spec[subject + "Name"], spec[subject + "UID"]) = ("a", "1") }
    var request: Value = Manifest.object(TrustObjects.app, spec)
    let name: String = "request-\(pick(1, 2, 3))"
    request["metadata"]["name"] = Value(name)
    // The other namespace is deleted now and then, with its young requests.
    let namespace: String = Manifest.namespaces[0]
    if oneIn(3) { _ = try? await client.delete(.podCertificateRequests, namespace: namespace, name: name) }
    try await client.create(.podCertificateRequests, namespace: namespace, request)
  }
}
