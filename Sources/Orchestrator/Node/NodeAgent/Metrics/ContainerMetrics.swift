import Containers
import KubeAPI
import Linux
import Prometheus

extension ResourceMetrics {
  /// `/metrics/cadvisor`: what containers use under cAdvisor's names, by which dashboards for Kubernetes look for it.
  /// The node as a whole is the container `/`; who wants pods' containers alone asks for those with an image.
  ///
  /// Source: cAdvisor, "Monitoring cAdvisor with Prometheus".
  static func containers(
    _ snapshot: ResourceSampler.Snapshot, files: StatsDetail.ContainerFiles? = nil, processors: Int, memoryBytes: Int64
  ) -> String {
    var page = ContainerPage(snapshot)
    page.addProcessors()
    page.addMemory()
    page.addNetwork()
    page.addDisks(files)
    page.family("machine_cpu_cores", "Number of logical CPU cores.", [("", "\(processors)")])
    page.family("machine_memory_bytes", "Amount of memory installed on the machine.", [("", "\(memoryBytes)")])
    return page.page.text
  }
}

/// That page in the making.
private struct ContainerPage {
  typealias Sample = (labels: String, value: String)

  private static let node = PrometheusText.labels([("id", "/")])

  var page = PrometheusText()
  private let snapshot: ResourceSampler.Snapshot
  private let containers: [(labels: String, container: ResourceSampler.Container)]

  init(_ snapshot: ResourceSampler.Snapshot) {
    self.snapshot = snapshot
    containers = snapshot.pods.flatMap { pod in
      pod.containers.map { (Self.labels(container: $0.name, image: $0.image, id: $0.id, pod), $0) }
    }
  }

  private static func labels(container: String, image: String, id: String, _ pod: ResourceSampler.Pod) -> String {
    PrometheusText.labels([
      ("container", container), ("image", image), ("name", id), ("namespace", pod.namespace), ("pod", pod.name),
    ])
  }

  mutating func family(_ name: String, _ help: String, _ samples: [Sample]) {
    guard !samples.isEmpty else { return }
    page.family(name, name.hasSuffix("_total") ? "counter" : "gauge", help)
    for sample in samples { page.sample(name, sample.labels, sample.value) }
  }

  /// Of the node and each container.
  private mutating func usage(_ name: String, _ help: String, _ value: (ResourceUsage) -> String?) {
    var all = containers.map { ($0.labels, $0.container.sample.usage) }
    if let node = snapshot.node { all.insert((Self.node, node.usage), at: 0) }
    family("container_" + name, help, all.compactMap { labels, usage in value(usage).map { (labels, $0) } })
  }

  /// Of each container.
  private mutating func detail(_ name: String, _ help: String, _ value: (ContainerDetail) -> String?) {
    usage(name, help) { $0.detail.flatMap(value) }
  }

  mutating func addProcessors() {
    usage("cpu_usage_seconds_total", "Cumulative cpu time consumed in seconds.") {
      ResourceMetrics.seconds($0.cpuNanoseconds)
    }
    // Only a container with a limit has periods.
    detail("cpu_cfs_periods_total", "Elapsed CPU enforcement periods.") { $0.cpuQuota == nil ? nil : "\($0.periods)" }
    detail("cpu_cfs_throttled_periods_total", "Throttled CPU periods.") {
      $0.cpuQuota == nil ? nil : "\($0.throttledPeriods)"
    }
    detail("cpu_cfs_throttled_seconds_total", "Total time throttled, in seconds.") {
      $0.cpuQuota == nil ? nil : ResourceMetrics.seconds($0.throttledNanoseconds)
    }
    detail("spec_cpu_quota", "CPU quota per period, in microseconds.") { $0.cpuQuota.map { "\($0)" } }
    detail("spec_cpu_period", "CPU period in microseconds.") { "\($0.cpuPeriod)" }
    usage("threads", "Number of threads.") { $0.processes.map { "\($0)" } }
    usage("last_seen", "Last seen, in seconds since 1970.") { "\($0.time.secondsSinceEpoch)" }
    family(
      "container_start_time_seconds", "Start time in seconds since 1970.",
      containers.map { ($0.labels, "\($0.container.startedAt.secondsSinceEpoch)") })
  }

  mutating func addMemory() {
    usage("memory_usage_bytes", "Total memory usage in bytes.") { "\($0.memoryBytes)" }
    usage("memory_working_set_bytes", "Current working set in bytes.") { "\($0.workingSetBytes)" }
    usage("memory_rss", "Size of RSS in bytes.") { "\($0.residentBytes)" }
    usage("memory_cache", "Bytes of page cache.") { "\($0.cacheBytes)" }
    usage("memory_swap", "Bytes in swap.") { $0.detail == nil ? nil : "\($0.swapBytes)" }
    detail("spec_memory_limit_bytes", "Memory limit; 0 for none.") { "\($0.memoryLimitBytes ?? 0)" }
    detail("oom_events_total", "Processes killed for lack of memory.") { "\($0.outOfMemoryKills)" }
  }

  /// A pod's network is its sandbox's, which dashboards know as a container with an image and without a name.
  mutating func addNetwork() {
    var interfaces = snapshot.interfaces.map { (Self.node, $0) }
    for pod in snapshot.pods {
      interfaces += pod.interfaces.map { (Self.labels(container: "", image: "pause", id: pod.sandbox, pod), $0) }
    }
    let counters: [(String, String, KeyPath<NetworkUsage, UInt64>)] = [
      ("receive_bytes", "Bytes received.", \.receivedBytes),
      ("receive_packets", "Packets received.", \.receivedPackets),
      ("receive_packets_dropped", "Inbound packets dropped.", \.receiveDrops),
      ("receive_errors", "Errors in receiving.", \.receiveErrors),
      ("transmit_bytes", "Bytes sent.", \.sentBytes),
      ("transmit_packets", "Packets sent.", \.sentPackets),
      ("transmit_packets_dropped", "Outbound packets dropped.", \.sendDrops),
      ("transmit_errors", "Errors in sending.", \.sendErrors),
    ]
    for (name, help, counter) in counters {
      let samples = interfaces.map { labels, interface -> Sample in
        (labels + "," + PrometheusText.labels([("interface", interface.name)]), "\(interface[keyPath: counter])")
      }
      family("container_network_\(name)_total", help, samples)
    }
  }

  mutating func addDisks(_ files: StatsDetail.ContainerFiles?) {
    func labels(_ own: String, _ device: String) -> String { own + "," + PrometheusText.labels([("device", device)]) }
    var disks: [(labels: String, traffic: ContainerDetail.Traffic)] = []
    for (own, container) in containers {
      guard var known = container.sample.usage.detail?.disks else { continue }
      // The kernel names a device only after the first access.
      if known.isEmpty, let files { known[files.device] = ContainerDetail.Traffic() }
      disks += known.sorted { $0.key < $1.key }.map { (labels(own, $0.key), $0.value) }
    }
    family("container_fs_reads_total", "Disk reads.", disks.map { ($0.labels, "\($0.traffic.reads)") })
    family("container_fs_writes_total", "Writes to a disk.", disks.map { ($0.labels, "\($0.traffic.writes)") })
    family("container_fs_reads_bytes_total", "Bytes read.", disks.map { ($0.labels, "\($0.traffic.readBytes)") })
    family("container_fs_writes_bytes_total", "Bytes written.", disks.map { ($0.labels, "\($0.traffic.writtenBytes)") })
    guard let files else { return }
    var used: [Sample] = [(labels(Self.node, files.device), "\(files.usedBytes)")]
    for (own, container) in containers {
      if let bytes = files.containers[container.id] { used.append((labels(own, files.device), "\(bytes)")) }
    }
    family("container_fs_usage_bytes", "Bytes used, excluding volumes.", used)
    family("container_fs_limit_bytes", "File system size in bytes.", used.map { ($0.labels, "\(files.totalBytes)") })
  }
}
