import Crypto
import HostEnvironment
import KubeAPI
import KubeClient
import PKI

/// Publishes the CAs of `kube-root-ca.crt` as the only ClusterTrustBundle of the API server's signer.
///
/// The bundle's name ends with a hash of its text. A rotation of the CA restarts the controllers, which then create the
/// new bundle before they delete the old one, so a pod that selects the signer always finds a bundle.
struct TrustBundlePublisher: Sendable {
  enum Step: Equatable {
    case create(Value)
    case update(Value)
    case delete(Value)
  }

  private static let syncs: ComponentMetrics.Family = ComponentMetrics.Family(
    "clustertrustbundle_publisher_sync_total", "Reconciliations of the API server's ClusterTrustBundle.")
  private static let durations: ComponentMetrics.Family = ComponentMetrics.Family(
    "clustertrustbundle_publisher_sync_duration_seconds", "How long one of those reconciliations took.")

  private let reconciler: Reconciler<String>

  /// - Parameter bundles: must be synced when `run` is called.
  init(_ context: ControllerContext, bundles: Informer) {
    let (queue, signer): (WorkQueue<String>, String) = (WorkQueue(), CABundle.servingSigner)
    bundles.addHandler { if $0.object["spec"]["signerName"].string == signer { queue.add(signer) } }
    queue.add(signer)
    reconciler = Reconciler(name: "ca_cert_publisher_cluster_trust_bundles", queue: queue, workers: 1, log: context.log)
    { _ in
      let start: MonotonicTime = .now
      var code: Int = 200
      defer {
        ComponentMetrics.shared.count(Self.syncs, [("code", String(code))])
        ComponentMetrics.shared.observe(Self.durations, [("code", String(code))], .now - start)
      }
      do {
        for step in Self.plan(context.rootCertificates ?? "", among: bundles.list()) {
          switch step {
          case .create(let bundle): try await context.client.create(.clusterTrustBundles, bundle)
          case .update(let bundle): try await context.client.update(.clusterTrustBundles, bundle)
          case .delete(let bundle): try await context.client.delete(.clusterTrustBundles, unchanged: bundle)
          }
        }
      } catch {
        code = (error as? StatusError)?.code ?? 500
        throw error
      }
    }
  }

  func run() async { await reconciler.run() }

  /// The next writes. The event of a creation or an update leads to the deletions.
  static func plan(_ certificates: String, among all: [Value]) -> [Step] {
    let text: String = CABundle(certificates).trustAnchors.joined()
    // The API refuses a bundle without a CA, such as a self-signed serving certificate.
    if text.isEmpty { return [] }
    let signer: Value = Value(CABundle.servingSigner)
    let hash: String = SHA256.hash(data: Array(text.utf8)).prefix(12).map {
      ($0 < 16 ? "0" : "") + String($0, radix: 16)
    }.joined()
    let name: String = "kubernetes.io:kube-apiserver-serving:" + hash
    let bundles: [AnyObjectView] = all.filter { $0["spec"]["signerName"] == signer }.map(AnyObjectView.init)
    let spec: Value = ["signerName": signer, "trustBundle": Value(text)]
    guard var own: Value = bundles.first(where: { $0.name == name })?.object else {
      return [.create(["metadata": ["name": Value(name)], "spec": spec])]
    }
    guard own["spec"]["trustBundle"] == spec["trustBundle"] else {
      own["spec"] = spec
      return [.update(own)]
    }
    return bundles.filter { $0.name != name && !$0.isBeingDeleted }.map { .delete($0.object) }
  }
}
