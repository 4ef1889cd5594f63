import ClusterPlan
import Diagnostics
import KubeAPI
import KubeClient
import NodeAgent
import PKI

/// What a rotation does through the API, with the credentials that the machine has at one step.
final class RotationObjects {
  private static let podBundle: String = "kube-root-ca.crt"

  private let client: APIClient
  private let keys: RotatingKeys

  init(directory: String) throws {
    keys = try RotatingKeys(directory: directory)
    client = try APIClient(Kubeconfig(path: directory + "/kubeconfig"), userAgent: "martlet-certificate")
  }

  deinit { client.reconnect() }

  /// By the nodes' addresses.
  func nodeNames() async throws -> [String: String] {
    var names: [String: String] = [:]
    for node in try await client.list(.nodes)["items"].elements {
      for entry in node["status"]["addresses"].elements { names[entry["address"].string ?? ""] = NodeView(node).name }
    }
    return names
  }

  /// The addresses behind the Service `kubernetes`.
  func apiServers() async throws -> [String] {
    try await client.get(.endpointSlices, namespace: "default", name: "kubernetes")["endpoints"].elements
      .flatMap { $0["addresses"].strings }
  }

  /// Deletes the bootstrap tokens: the former administrator could read them, and their join commands hold outdated keys
  /// and hashes.
  func deleteJoinTokens() async throws {
    let tokens = try await client.list(
      .secrets, namespace: BootstrapToken.namespace, fieldSelector: "type=bootstrap.kubernetes.io/token")
    for token in tokens["items"].elements.map(AnyObjectView.init) where !token.isBeingDeleted {
      try await client.delete(.secrets, namespace: token.namespace, name: token.name)
      printNow("  Deleted the join token \(token.name.trimmingPrefix(BootstrapToken.prefix)).")
    }
  }

  /// - Returns: a line for each namespace whose pods get a different `ca.crt` from the machines' own, and one for
  ///   an outdated ClusterTrustBundle.
  func outdatedPodBundles(except skipped: [String]) async throws -> [String] {
    if skipped.contains(Self.podBundle) { return [] }
    return try await client.list(.configMaps, fieldSelector: FieldSelector.text(name: Self.podBundle))["items"].elements
      .filter { $0["data"]["ca.crt"].string?.contains(keys.bundle) != true }
      .map { "the controllers have not updated the ConfigMap \(ObjectKey($0))" } + outdatedTrustBundles()
  }

  private func outdatedTrustBundles() async throws -> [String] {
    let anchors: [String] = CABundle(keys.bundle).trustAnchors
    let selector: String = "spec.signerName=" + CABundle.servingSigner
    do {
      let bundles: [Value] = try await client.list(.clusterTrustBundles, fieldSelector: selector)["items"].elements
      let published: [String] = bundles.flatMap { CABundle($0["spec"]["trustBundle"].string ?? "").trustAnchors }
      // Controllers that publish no bundle at all hold up no rotation.
      return bundles.isEmpty || anchors.allSatisfy(published.contains)
        ? [] : ["the controllers have not updated the ClusterTrustBundle of \(CABundle.servingSigner)"]
    } catch let error as StatusError where error.code == 404 {
      return []
    }
  }

  /// Sends the step to the nodes that lack it.
  ///
  /// - Returns: a line for each node that has yet to finish it.
  func advanceWorkers(in step: RotationPlan.Step, except skipped: [String]) async throws -> [String] {
    let order = NodeOrder(serial: keys.serial, renews: step.issuesCertificates, bundle: keys.bundle)
    let authority = try keys.authority()
    var obstacles: [String] = []
    for node in try await client.list(.nodes)["items"].elements {
      let view = NodeView(node)
      if skipped.contains(view.name) || order.isDone(by: node) { continue }
      if NodeOrder(on: node, trusting: CABundle(keys.bundle)) != order {
        try await client.patch(.nodes, name: view.name, .merge, order.patch(for: node, signedBy: authority))
      }
      let cause =
        view.isReady
        ? "hasn't confirmed this step (it runs an earlier release, was not started with --join, or logs an error)"
        : "is not Ready"
      obstacles.append("the node \(view.name) \(cause): fix that, or continue without it with --skip \(view.name)")
    }
    return obstacles
  }
}
