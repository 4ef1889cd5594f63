import KubeAPI
import Prometheus

extension ResourceMetrics {
  /// `/metrics/cadvisor`: what containers use under cAdvisor's names, by which dashboards for Kubernetes look for it.
  /// The node as a whole is the container `/`; who wants pods' containers alone asks for those with an image.
  ///
  /// Source: cAdvisor, "Monitoring cAdvisor with Prometheus"; of its metrics those of CPU and memory.
  static func containers(
    _ snapshot: ResourceSampler.Snapshot, processors: Int, memoryBytes: Int64
  ) -> String {
    var page = PrometheusText()
    func family(_ name: String, _ type: String, _ help: String, _ value: (ResourceUsage) -> String) {
      page.family(name, type, help)
      if let node = snapshot.node {
        page.sample(name, PrometheusText.labels([("id", "/")]), value(node.usage))
      }
      for pod in snapshot.pods {
        for container in pod.containers {
          let labels = PrometheusText.labels([
            ("container", container.name), ("image", container.image), ("name", container.id),
            ("namespace", pod.namespace), ("pod", pod.name),
          ])
          page.sample(name, labels, value(container.sample.usage))
        }
      }
    }
    family("container_cpu_usage_seconds_total", "counter", "Cumulative cpu time consumed in seconds.") {
      seconds($0.cpuNanoseconds)
    }
    family(
      "container_memory_usage_bytes", "gauge",
      "Current memory usage in bytes, including all memory regardless of when it was accessed"
    ) { "\($0.memoryBytes)" }
    family("container_memory_working_set_bytes", "gauge", "Current working set in bytes.") {
      "\($0.workingSetBytes)"
    }
    family("container_memory_rss", "gauge", "Size of RSS in bytes.") { "\($0.residentBytes)" }
    page.family("machine_cpu_cores", "gauge", "Number of logical CPU cores.")
    page.sample("machine_cpu_cores", "", "\(processors)")
    page.family("machine_memory_bytes", "gauge", "Amount of memory installed on the machine.")
    page.sample("machine_memory_bytes", "", "\(memoryBytes)")
    return page.text
  }
}
