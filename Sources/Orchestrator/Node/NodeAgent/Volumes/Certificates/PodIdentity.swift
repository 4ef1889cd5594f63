import Containers
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Prometheus
import Synchronization

/// The certificates and trust bundles of one pod's projected volumes. It does nothing for a pod that has neither.
final class PodIdentity: Sendable {
  /// What all pods of a node share.
  struct Node: Sendable {
    /// The index of the requests by their stub, which is unique to a key.
    static let byStub: String = "stub"

    let name: String
    let client: APIClient
    let logger: Logger
    let bundles: SharedWatch
    let requests: SharedWatch

    init(name: String, client: APIClient, logger: Logger) {
      (self.name, self.client, self.logger) = (name, client, logger)
      bundles = SharedWatch { Informer(.clusterTrustBundles, client: client, log: logger) }
      requests = SharedWatch {
        let informer: Informer = Informer(
          .podCertificateRequests, client: client, fieldSelector: FieldSelector.text("spec.nodeName", is: name),
          log: logger)
        informer.addIndex(Self.byStub) { [$0["spec"]["stubPKCS10Request"].string ?? ""] }
        return informer
      }
    }
  }

  /// How long a pod waits for its first certificate or list before that is a `FailedMount`. Most come within this time.
  private static let silentWait: Duration = .seconds(2)

  private struct State {
    /// By the volume's name and the index among its sources.
    var keepers: [String: (keeper: CertificateKeeper, task: Task<Void, Never>)] = [:]
    var bundles: Informer?
    /// When the last keeper or watch was started.
    var began: MonotonicTime?
    /// The pod was stored by an earlier release, and the cluster's version has neither kind.
    var isUnserved: Bool = false
  }

  private let node: Node?
  private let state: Mutex<State> = Mutex(State())

  init(node: Node?) { self.node = node }

  /// Whether the pod's projections are left out, or refused, because the cluster's version lacks them.
  var isUnserved: Bool { node == nil || state.withLock { $0.isUnserved } }

  /// The projected sources of the pod's volumes.
  private static func sources(_ pod: PodManifest) -> [(volume: String, index: Int, source: Value)] {
    pod.usedVolumes.flatMap { volume in
      volume["projected"]["sources"].elements.enumerated().map { (volume["name"].string ?? "", $0, $1) }
    }
  }

  /// Finds out whether the cluster serves what the pod projects. The node may not have noticed a raise yet.
  func checkVersion(for pod: PodManifest) async throws {
    guard let client: APIClient = node?.client,
      Self.sources(pod).contains(where: { $0.source.has("clusterTrustBundle") || $0.source.has("podCertificate") })
    else { return }
    if !client.servedVersion.has(.clusterTrustBundleProjection) { try await client.refreshServedVersion() }
    state.withLock { $0.isUnserved = !client.servedVersion.has(.clusterTrustBundleProjection) }
  }

  /// The bundles that the pod asks for and doesn't get, for an event.
  func omissions(_ pod: PodManifest) -> [String] {
    Self.sources(pod).filter { isUnserved && $0.source.has("clusterTrustBundle") }
      .map { "volume \"\($0.volume)\": source clusterTrustBundle" }
  }

  /// Starts what the pod's volumes need and isn't running yet.
  ///
  /// - Parameters:
  ///   - read: gives a file that the pod's running sandbox shows.
  ///   - changed: called when a volume may have new content.
  func follow(
    _ pod: PodManifest, api: any PodAPI, read: (_ volume: String, _ path: String) -> String?,
    changed: @escaping @Sendable () -> Void
  ) {
    guard let node, !isUnserved else { return }
    for (name, index, source) in Self.sources(pod) {
      if source.has("clusterTrustBundle"), state.withLock({ $0.bundles == nil }) {
        let informer: Informer = node.bundles.follow(pod.uid, changed: changed)
        state.withLock { ($0.bundles, $0.began) = (informer, .now) }
      }
      let key: String = "\(name)/\(index)"
      guard let source: Value = source.find("podCertificate"), state.withLock({ $0.keepers[key] == nil })
      else { continue }
      let keeper: CertificateKeeper = CertificateKeeper(
        source, name: "\(pod.uid)/\(key)", of: pod, inherited: PodCredential(for: source) { read(name, $0) },
        node: node, api: api, changed: changed)
      state.withLock { ($0.keepers[key], $0.began) = ((keeper, Task { await keeper.run() }), .now) }
    }
  }

  /// Ends the renewals and the watch, and forgets the keys.
  func stop(_ pod: PodManifest) {
    let last: State = state.withLock { exchange(&$0, with: State()) }
    for running in last.keepers.values { running.task.cancel() }
    if last.bundles != nil { node?.bundles.leave(pod.uid) }
  }

  /// The text of a `clusterTrustBundle` projection.
  func trustAnchors(for source: Value) throws -> String {
    guard let bundles: Informer = state.withLock({ $0.bundles }), bundles.isSynced else {
      throw waiting("ClusterTrustBundle informer has not yet synced")
    }
    return try TrustAnchors.text(for: source, among: bundles.unordered())
  }

  /// The current credential of a `podCertificate` projection, and the signer's refusal to renew it, if there is one.
  func credential(ofVolume name: String, index: Int) throws -> (credential: PodCredential, refusal: String?) {
    let keeper: CertificateKeeper? = state.withLock { $0.keepers["\(name)/\(index)"]?.keeper }
    let renewal: CertificateRenewal? = keeper?.renewal.withLock { $0 }
    if let credential: PodCredential = renewal?.credential { return (credential, renewal?.refusal?.message) }
    if let refusal: String = renewal?.refusal?.message { throw PreparationError(refusal) }
    let failure: String? = keeper?.failure.withLock { $0 }
    throw waiting("credential bundle is not issued yet" + (failure.map { ": \($0)" } ?? ""))
  }

  private func waiting(_ message: String) -> any Error {
    let isEarly: Bool = state.withLock { $0.began }.map { .now - $0 < Self.silentWait } ?? false
    return isEarly ? PodVolumes.MountPending() : PreparationError(message)
  }

  /// Adds `kubelet_podcertificate_states` if any of these pods has a certificate projection.
  static func writeStates(of pods: [PodIdentity], to page: inout PrometheusText) {
    var counts: [String: Int] = [:]
    for keeper in pods.flatMap({ pod in pod.state.withLock { $0.keepers.values.map(\.keeper) } }) {
      let state: String = keeper.renewal.withLock { $0.state(at: .wallClock()) }
      let signer: String = keeper.source["signerName"].string ?? ""
      counts[PrometheusText.labels([("signer_name", signer), ("state", state)]), default: 0] += 1
    }
    guard !counts.isEmpty else { return }
    let name: String = "kubelet_podcertificate_states"
    page.family(name, "gauge", "Certificate projections of pods, by signer and state.")
    for (labels, count) in counts.sorted(by: { $0.key < $1.key }) { page.sample(name, labels, "\(count)") }
  }
}
