import Containers
import KubeAPI

/// `/stats/summary`: what the node and its pods use, as one document.
///
/// One field is ours: `window`, the time over which `usageNanoCores` is an average.
/// Source: Kubernetes, "Node metrics data", and the Summary API's v1alpha1 types.
enum StatsSummary {
  /// - Parameters:
  ///   - files: the file system that holds pods and images, in bytes.
  ///   - manifest: a pod as the API has it, by namespace and name.
  static func document(
    _ snapshot: ResourceSampler.Snapshot, nodeName: String, memoryBytes: Int64,
    files: (total: Int64, available: Int64)?, bootedAt: Timestamp,
    manifest: (String, String) -> Value? = { _, _ in nil }
  ) -> Value {
    var node: Value = ["nodeName": Value(nodeName), "startTime": Value(bootedAt)]
    if let sample = snapshot.node {
      node["cpu"] = cpu(sample)
      node["memory"] = memory(sample.usage, limit: memoryBytes)
      if let files {
        node["fs"] = [
          "time": Value(sample.usage.time), "availableBytes": Value(files.available),
          "capacityBytes": Value(files.total), "usedBytes": Value(files.total - files.available),
        ]
      }
    }
    let pods: [Value] = snapshot.pods.map { pod($0, spec: manifest($0.namespace, $0.name)?["spec"] ?? .null) }
    return ["node": node, "pods": .array(pods)]
  }

  private static func pod(_ pod: ResourceSampler.Pod, spec: Value) -> Value {
    var value: Value = [
      "podRef": [
        "name": Value(pod.name), "namespace": Value(pod.namespace), "uid": Value(pod.uid),
      ],
      "startTime": Value(pod.startedAt),
      "containers": .array(
        pod.containers.map { container in
          [
            "name": Value(container.name), "startTime": Value(container.startedAt),
            "cpu": cpu(container.sample),
            "memory": memory(container.sample.usage, limit: memoryLimit(ofContainer: container.name, in: spec)),
          ]
        }),
    ]
    if let sample = pod.sample {
      value["cpu"] = cpu(sample)
      value["memory"] = memory(sample.usage, limit: memoryLimit(ofPod: spec))
    }
    return value
  }

  private static func cpu(_ sample: ResourceSampler.Sample) -> Value {
    var value: Value = ["time": Value(sample.usage.time)]
    if let rate = sample.cpuNanoCores, let window = sample.window {
      value["usageNanoCores"] = Value(rate)
      let (seconds, attoseconds) = window.components
      let milliseconds = String(attoseconds / 1_000_000_000_000_000)
      value["window"] = Value(
        "\(seconds).\(String(repeating: "0", count: 3 - milliseconds.count))\(milliseconds)s")
    }
    value["usageCoreNanoSeconds"] = Value(sample.usage.cpuNanoseconds)
    return value
  }

  /// A container without a limit of its own has the pod's.
  static func memoryLimit(ofContainer name: String, in spec: Value) -> Int64? {
    let own: Value? = (spec["containers"].elements + spec["initContainers"].elements).first {
      $0["name"].string == name
    }
    return own.flatMap(memoryLimit(of:)) ?? memoryLimit(of: spec)
  }

  /// The pod's own limit, or else that of all its lasting containers together, whether or not they run now.
  static func memoryLimit(ofPod spec: Value) -> Int64? {
    let sidecars: [Value] = spec["initContainers"].elements.filter { $0["restartPolicy"] == "Always" }
    let limits: [Int64?] = (spec["containers"].elements + sidecars).map(memoryLimit(of:))
    let sum: Int64 = Int64(clamping: limits.reduce(Int128(0)) { $0 + Int128($1 ?? 0) })
    return memoryLimit(of: spec) ?? (sum > 0 && !limits.contains(nil) ? sum : nil)
  }

  private static func memoryLimit(of owner: Value) -> Int64? {
    (owner["resources"]["limits"]["memory"].quantity?.value).flatMap { $0 > 0 ? $0 : nil }
  }

  private static func memory(_ usage: ResourceUsage, limit: Int64?) -> Value {
    var value: Value = [
      "time": Value(usage.time), "usageBytes": Value(usage.memoryBytes),
      "workingSetBytes": Value(usage.workingSetBytes), "rssBytes": Value(usage.residentBytes),
      "pageFaults": Value(usage.pageFaults), "majorPageFaults": Value(usage.majorPageFaults),
    ]
    if let limit { value["availableBytes"] = Value(max(0, limit - Int64(clamping: usage.workingSetBytes))) }
    return value
  }
}
