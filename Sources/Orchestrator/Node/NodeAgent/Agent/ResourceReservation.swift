import Containers
import KubeAPI
import Linux
import Primitives

/// The resources withheld from pods: kubelet's `--system-reserved`, `--kube-reserved` and `--pod-max-pids`. Pure.
///
/// With 8Gi of memory, 1Gi reserved and `memory.available<100Mi`, the pods' parent cgroup is limited to 7Gi. Pods may
/// request 7Gi less 100Mi, and are evicted when they use more than that, so before the kernel would kill one.
///
/// Source: Kubernetes, "Reserve Compute Resources for System Daemons" and "Process ID Limits And Reservations".
public struct ResourceReservation: Sendable {
  /// CPU counts in thousandths, memory and storage in bytes.
  enum Resource: String, Sendable, CaseIterable {
    case cpu, memory, pid
    case storage = "ephemeral-storage"

    func quantity(_ amount: Int64) -> Quantity {
      self == .cpu ? Quantity(milli: amount) : Quantity(amount, format: self == .pid ? .decimal : .binary)
    }
  }

  private(set) var system: [Resource: Int64] = [:]
  private(set) var kube: [Resource: Int64] = [:]
  private(set) var pidsPerPod: Int64?
  /// The eviction policy, whose hard thresholds are also subtracted from the allocatable resources.
  public var eviction: EvictionPolicy = EvictionPolicy()

  init() {}

  /// Reads entries such as `memory=500Mi`. As in kubelet, 0 and -1 pids are no limit.
  public init(system: [String], kube: [String], pidsPerPod: Int64?) throws(UsageFailure) {
    self.system = try Self.read(system, flag: "--system-reserved")
    self.kube = try Self.read(kube, flag: "--kube-reserved")
    guard let pidsPerPod else { return }
    guard pidsPerPod >= -1 else { throw UsageFailure("--pod-max-pids must be a positive number, or -1 for no limit") }
    self.pidsPerPod = pidsPerPod > 0 ? pidsPerPod : nil
  }

  private static func read(_ entries: [String], flag: String) throws(UsageFailure) -> [Resource: Int64] {
    var amounts: [Resource: Int64] = [:]
    for entry in entries {
      let parts: [String] = entry.split(separator: "=", maxSplits: 1).map { String($0).trimmingSpace }
      guard parts.count == 2, let quantity = try? Quantity(parts[1]), !quantity.isNegative else {
        throw UsageFailure("\(flag) takes entries such as cpu=200m,memory=500Mi, not '\(entry)'")
      }
      guard let resource = Resource(rawValue: parts[0]) else {
        throw UsageFailure("\(flag) can reserve cpu, memory, ephemeral-storage and pid, not '\(parts[0])'")
      }
      // Cap the amount so that sums of amounts can't overflow.
      amounts[resource] = min(resource == .cpu ? quantity.milliValue : quantity.value, 1 << 60)
    }
    return amounts
  }

  /// Nil if neither flag names the resource.
  private func reserved(_ resource: Resource) -> Int64? {
    system[resource].map { $0 + kube[resource, default: 0] } ?? kube[resource]
  }

  /// What pods may request. Unless memory is reserved, a twentieth of it is left for the system, at most 512 MiB.
  func allocatable(_ resource: Resource, of capacity: Int64) -> Int64 {
    guard let reserved = reserved(resource) else {
      return resource == .memory ? (capacity - min(capacity / 20, 512 << 20)) / 1_024 * 1_024 : capacity
    }
    guard resource == .memory || resource == .storage else { return max(0, capacity - reserved) }
    let threshold = eviction.hard[resource == .memory ? .memory : .nodeBytes]?.of(capacity) ?? 0
    return max(0, capacity - reserved - threshold) / 1_024 * 1_024
  }

  /// - Parameter capacity: nil where it isn't known.
  func limits(capacity: (Resource) -> Int64?) throws(UsageFailure) -> NodeLimits {
    var left: [Resource: Int64] = [:]
    for resource in Resource.allCases {
      guard let reserved = reserved(resource), let total = capacity(resource) else { continue }
      guard allocatable(resource, of: total) > 0 else {
        throw UsageFailure(
          "--system-reserved and --kube-reserved leave pods no \(resource.rawValue): they reserve "
            + "\(resource.quantity(reserved)) of this machine's \(resource.quantity(total))"
            + (reserved < total ? ", and --eviction-hard keeps the rest free" : ""))
      }
      left[resource] = total - reserved
    }
    var limits = NodeLimits()
    (limits.milliCPU, limits.memoryBytes, limits.pids) = (left[.cpu], left[.memory], left[.pid])
    limits.pidsPerPod = pidsPerPod
    return limits
  }
}
