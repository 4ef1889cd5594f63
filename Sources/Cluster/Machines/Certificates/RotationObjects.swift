import ClusterPlan
import Diagnostics
import KubeAPI
import KubeClient
import NodeAgent
import PKI
import RequestHandlers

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

  /// Whether the API server signs tokens with an RSA key, which verifiers outside the cluster may depend on.
  func signsWithRSA() async throws -> Bool {
    let request: Value = ["apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": [:]]
    return try await WebToken(token(for: request, of: "default", in: "kube-system"))?.header["alg"] != "ES256"
  }

  /// Gives each ``TokenSecret`` a new token, unless the current key has signed its token since the rotation began.
  func replaceStoredTokens() async throws {
    let secrets: Value = try await client.list(.secrets, fieldSelector: "type=" + TokenSecret.type)
    for secret in secrets["items"].elements.compactMap(TokenSecret.init) {
      let view: AnyObjectView = AnyObjectView(secret.object)
      guard let account = secret.account, !view.isBeingDeleted else { continue }
      do {
        let new: String = try await token(for: secret.request, of: account, in: view.namespace)
        let isRecent: Bool = secret.issued >= keys.tokenKeys.lastReplacement ?? 0
        if isRecent, WebToken(new)?.header["kid"].string == secret.keyID { continue }
        guard secret.object["immutable"] != true else {
          printNow("  The Secret \(view.key) is immutable, and its token ends with this rotation: create it again.")
          continue
        }
        var renewed: Value = secret.object
        renewed["data"]["token"] = Value(Base64.encode(new.utf8))
        try await client.update(.secrets, renewed)
        printNow("  Replaced the token in the Secret \(view.key): replace your copies of it.")
      } catch let error as StatusError where error.code == 404 {}
    }
  }

  private func token(for request: Value, of account: String, in namespace: String) async throws -> String {
    let answer: Value = try await client.create(
      .serviceAccounts, namespace: namespace, request, name: account, subresource: "token")
    return answer["status"]["token"].string ?? ""
  }

  /// The nodes that have finished the step without giving their pods new tokens.
  func nodesWithOldTokens(except skipped: [String]) async throws -> [String] {
    let order: NodeOrder = NodeOrder(serial: keys.serial, renews: false, bundle: keys.bundle)
    return try await client.list(.nodes)["items"].elements
      .filter { order.isDone(by: $0) && !order.hasRenewedTokens(on: $0) }
      .map { NodeView($0).name }.filter { !skipped.contains($0) }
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
