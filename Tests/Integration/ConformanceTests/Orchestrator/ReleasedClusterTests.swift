import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// A control plane that a released build left behind, started with this one: every object is there.
@Suite(.serialized, .needs("openssl", "xz", "martlet", "kubectl"))
struct ReleasedClusterTests {
  @Test("The objects of a released control plane are there, with all that they say", arguments: ReleasedData.all)
  func objects(_ data: ReleasedData) throws {
    let network = try PrivateNetwork()
    let folder = try data.unpack("cluster.tar.xz")
    try renewAuthority(folder.path)
    let up = try network.start(
      Peers.martlet!,
      [
        "up", "--no-node", "--data-dir", folder.path, "--store-ports", "38101,38111,38121", "--api-port", "38143",
        "--extra-config", "store.unsafe-no-fsync=true",
      ])
    let isReady = waitUntil(seconds: 60) { up.output.contains("The cluster is ready") || !up.isRunning }
    try #require(isReady && up.isRunning, "\(up.output)\(up.errors)")

    let found = try objects(network, kubeconfig: "\(folder.path)/kubeconfig")
    let expected = try data.read("expected-objects.jsonl").split(separator: UInt8(ascii: "\n")).map { line in
      try #require(JSONSerialization.jsonObject(with: Data(line)) as? [String: Any])
    }
    #expect(expected.count > 100)
    for object in expected where !isTransient(object) {
      let name = name(of: object)
      guard let same = found[name] else {
        Issue.record("\(name) is gone")
        continue
      }
      #expect(lasting(same) == lasting(object), "\(name)")
    }
    up.signal(SIGTERM)
    #expect(up.waitUntilExit(seconds: 30) && up.status == 0, "\(up.output)\(up.errors)")
  }

  /// `martlet up` renews certificates but not their CA, which lasts ten years. If the CA has expired, this moves its
  /// folder away, as the API server then asks the operator to do.
  private func renewAuthority(_ directory: String) throws {
    let isValid =
      try Program(path: "/usr/bin/openssl").run(
        ["x509", "-in", "\(directory)/pki/ca.crt", "-noout", "-checkend", "3600"]).status == 0
    if !isValid { try FileManager.default.moveItem(atPath: "\(directory)/pki", toPath: "\(directory)/pki.old") }
  }

  /// Every object of every kind, by its name.
  private func objects(_ network: PrivateNetwork, kubeconfig: String) throws -> [String: [String: Any]] {
    func kubectl(_ arguments: String...) throws -> String {
      let outcome = try network.run(
        Peers.kubectl!, arguments, environment: ["KUBECONFIG": kubeconfig, "HOME": "/nonexistent"], seconds: 60)
      try #require(outcome.status == 0, "\(outcome.errors)")
      return outcome.output
    }
    let kinds = try kubectl("api-resources", "--verbs=list", "-o", "name").split(separator: "\n")
      .filter { !$0.hasSuffix(".metrics.k8s.io") }
    let text = try kubectl("get", kinds.joined(separator: ","), "-A", "-o", "json")
    let list = try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any]
    let items = list?["items"] as? [[String: Any]] ?? []
    return Dictionary(items.map { (name(of: $0), $0) }) { first, _ in first }
  }

  private func name(of object: [String: Any]) -> String {
    let metadata = object["metadata"] as? [String: Any] ?? [:]
    return [object["apiVersion"], object["kind"], metadata["namespace"], metadata["name"]]
      .map { $0 as? String ?? "" }.joined(separator: " ")
  }

  /// Events expire after an hour, leaders renew their Leases constantly, and ComponentStatuses show the current state.
  private func isTransient(_ object: [String: Any]) -> Bool {
    ["Event", "Lease", "ComponentStatus"].contains(object["kind"] as? String)
  }

  /// The object without the fields that controllers change on their own.
  private func lasting(_ object: [String: Any]) -> NSDictionary {
    var object = object
    object["status"] = nil
    var metadata = object["metadata"] as? [String: Any] ?? [:]
    for field in ["resourceVersion", "managedFields"] { metadata[field] = nil }
    metadata["annotations"] = (metadata["annotations"] as? [String: Any])?.filter {
      $0.key != "martlet.io/ingress-owners"
    }
    // Controllers after 0.3.1 add this one.
    if metadata["finalizers"] as? [String] == ["networking.k8s.io/service-cidr-finalizer"] {
      metadata["finalizers"] = nil
    }
    object["metadata"] = metadata
    // The CA may have been replaced.
    let certificates = ["cluster-info", "extension-apiserver-authentication", "kube-root-ca.crt"]
    if certificates.contains(metadata["name"] as? String ?? "") { object["data"] = nil }
    // A later release may add rules to the bootstrap roles, which it updates automatically.
    if (metadata["labels"] as? [String: Any])?["kubernetes.io/bootstrapping"] != nil { object["rules"] = nil }
    return object as NSDictionary
  }
}
