import ClusterDNS
import Containers
import Devices
import HTTPServer
import KubeAPI
import KubeClient
import Linux
import NodeNetwork
import Prometheus

/// The documents about what is used, made of the last sample.
struct MetricsEndpoints: Sendable {
  let sampler: ResourceSampler
  let nodeName: String
  /// On the file system that holds pods and images.
  let directory: String
  let detail: StatsDetail
  let workers: @Sendable () -> [PodWorker]

  /// - Parameter isShort: only processors and memory.
  func summary(isShort: Bool) async -> HTTPResponse {
    let snapshot = await sampler.last
    let files = isShort ? nil : Disk.capacity(of: directory).map { (total: $0.total, available: $0.available) }
    // No cgroup's working set counts the pools of huge pages, so they would seem available.
    let pools: Int64 = ServedVersion.ofProcess.has(.hugepageAwareEviction) ? HugePages.read().bytes : 0
    var document = StatsSummary.document(
      snapshot, nodeName: nodeName, memoryBytes: Machine.memoryBytes - pools, files: files,
      bootedAt: Machine.bootTime(now: .wallClock()), manifest: detail.manifest)
    if !isShort { document = await detail.added(to: document, snapshot) }
    return HTTPResponse(
      status: 200, fields: ["Content-Type": "application/json"], body: .bytes(document.json))
  }

  /// What the agent does, under the names of Kubernetes' one.
  func component(_ sandboxes: [SandboxStatus]) async -> HTTPResponse {
    var page = ComponentMetrics.shared.page
    PodIdentity.writeStates(of: workers().map { $0.volumes.identity }, to: &page)
    page.family("kubelet_node_name", "gauge", "The node's name.")
    page.sample("kubelet_node_name", PrometheusText.labels([("node", nodeName)]), "1")
    page.family("kubelet_running_pods", "gauge", "Pods with a running sandbox.")
    page.sample("kubelet_running_pods", "", "\(sandboxes.count(where: \.isReady))")
    var states: [String: Int] = ["created": 0, "exited": 0, "running": 0]
    for container in sandboxes.flatMap(\.containers) {
      switch container.state {
      case .created: states["created", default: 0] += 1
      case .running: states["running", default: 0] += 1
      case .exited: states["exited", default: 0] += 1
      }
    }
    page.family("kubelet_running_containers", "gauge", "Containers by their state.")
    for (state, count) in states.sorted(by: { $0.key < $1.key }) {
      page.sample(
        "kubelet_running_containers", PrometheusText.labels([("container_state", state)]), "\(count)")
    }
    page.family("volume_manager_total_volumes", "gauge", "Number of volumes, actual and desired.")
    let wanted = sandboxes.reduce(into: [String: (count: Int, isReady: Bool)]()) { pods, sandbox in
      guard let pod = detail.manifest(sandbox.podNamespace, sandbox.podName), !PodView(pod).isFinished else { return }
      pods[sandbox.podUID] = (pod["spec"]["volumes"].elements.count, sandbox.isReady)
    }.values
    for (state, pods) in [("actual", wanted.filter { $0.isReady }), ("desired", Array(wanted))] {
      page.sample(
        "volume_manager_total_volumes", "state=\"\(state)_state_of_world\"", "\(pods.reduce(0) { $0 + $1.count })")
    }
    NameMetrics.write(to: &page, server: "node", merging: PathFiles().nameMetrics)
    await detail.addClaims(to: &page, sandboxes)
    return HTTPResponse(
      status: 200, fields: ["Content-Type": PrometheusText.contentType],
      body: .bytes(Array(page.text.utf8)))
  }

  func indicators() -> HTTPResponse { page(PrometheusText.healthIndicators([("ping", "healthz", true)]).text) }

  func resources() async -> HTTPResponse { page(ResourceMetrics.text(await sampler.last)) }

  func containers() async -> HTTPResponse {
    let snapshot = await sampler.last
    return page(
      ResourceMetrics.containers(
        snapshot, files: await detail.containerFiles(snapshot), processors: Machine.processors,
        memoryBytes: Machine.memoryBytes))
  }

  func probes() async -> HTTPResponse {
    var pods: [ProbeMetrics] = []
    for worker in workers() { await pods.insert(worker.probeMetrics, at: worker.isGone ? 0 : pods.count) }
    return page(ProbeMetrics.page(of: pods))
  }

  private func page(_ text: String) -> HTTPResponse {
    HTTPResponse(
      status: 200, fields: ["Content-Type": PrometheusText.contentType],
      body: .bytes(Array(text.utf8)))
  }
}
