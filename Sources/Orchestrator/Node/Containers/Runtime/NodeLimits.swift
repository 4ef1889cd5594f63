/// What the operator allows a node's pods, whatever their manifests say. Nil is no limit. Pure.
public struct NodeLimits: Sendable, Equatable {
  /// The weight of all pods against the rest of the machine, in thousandths of a CPU.
  public var milliCPU: Int64?
  /// For all pods together.
  public var memoryBytes: Int64?
  /// Processes and threads of all pods together.
  public var pids: Int64?
  /// Processes and threads of each pod.
  public var pidsPerPod: Int64?

  /// The kernel has no more process ids, and refuses a higher limit.
  private static let mostPIDs: Int64 = 4 << 20

  public init() {}

  /// As kubelet does, gives the pods the weight of all processors unless some are reserved. With a cgroup's default
  /// weight, all pods together would count as much as Docker's slice or one user's session.
  func weighing(processors: Int) -> NodeLimits {
    var limits: NodeLimits = self
    limits.milliCPU = milliCPU ?? Int64(processors) * 1_000
    return limits
  }

  /// A file below ``Cgroups/root``, and its content.
  typealias Setting = (file: String, value: String)

  var resources: ContainerConfiguration.Resources {
    var resources = ContainerConfiguration.Resources()
    resources.cpuShares = milliCPU.map { max(2, min($0, 256_000) * 1_024 / 1_000) }
    resources.memoryLimitBytes = memoryBytes
    return resources
  }

  func settings(ofParent path: String, _ cgroups: Cgroups) -> [Setting] {
    Self.settings(pids: pids, path, cgroups) + cgroups.settings(resources, path)
  }

  func settings(ofPod path: String, _ cgroups: Cgroups) -> [Setting] { Self.settings(pids: pidsPerPod, path, cgroups) }

  private static func settings(pids: Int64?, _ path: String, _ cgroups: Cgroups) -> [Setting] {
    guard let pids else { return [] }
    return [("\(cgroups == .version2 ? "" : "/pids")\(path)/pids.max", "\(min(pids, mostPIDs))")]
  }

  /// What a new cgroup has in one of these files.
  static func defaultValue(of file: String) -> String {
    switch file.split(separator: "/").last {
    case "cpu.weight": "100"
    case "cpu.shares": "1024"
    case "memory.limit_in_bytes": "-1"
    default: "max"
    }
  }
}
