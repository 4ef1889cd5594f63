import Containers
import KubeAPI
import Linux
import Primitives

/// The huge pages that the operator has set aside on this machine. Source: Kubernetes, "Manage HugePages".
public struct HugePages: Sendable, Equatable {
  private static let prefix: String = "hugepages-"

  /// The number of pages, by their size in bytes.
  var pools: [Int64: Int64] = [:]

  public init() {}

  /// The memory that all pools take.
  public var bytes: Int64 { pools.reduce(0) { $0 + $1.key * $1.value } }

  public static func read(from directory: String = "/sys/kernel/mm/hugepages") -> HugePages {
    var pages = HugePages()
    for name in Disk.names(in: directory) {
      // hugepages-2048kB
      guard let kibibytes = Int64(name.dropFirst(prefix.count).dropLast(2)) else { continue }
      pages.pools[kibibytes << 10] = Disk.readLine("\(directory)/\(name)/nr_hugepages").flatMap { Int64($0) }
    }
    return pages
  }

  /// Adds the pools to a Node's resources, and subtracts their size from the allocatable ordinary memory.
  public func advertise(capacity: inout Value, allocatable: inout Value) {
    var memory = allocatable["memory"].quantity?.value ?? 0
    for (size, count) in pools.sorted(by: <) {
      let name = "\(Self.prefix)\(Quantity(size, format: .binary))"
      capacity[name] = Value(Quantity(size * count, format: .binary).description)
      allocatable[name] = capacity[name]
      memory -= size * count
    }
    allocatable["memory"] = Value("\(max(0, memory) >> 10)Ki")
  }

  /// A container's huge page limits, keyed by page size as cgroups spell it (`2MB`). If neither the container nor its
  /// pod sets a limit, the limit is 0: the pools are reserved for the pods that requested pages.
  public func limits(of container: Value, in pod: PodView) -> [String: Int64] {
    var bytes: [Int64: Int64] = pools.filter { $0.value > 0 }.mapValues { _ in 0 }
    for owner in [pod.object["spec"], container] {
      bytes.merge(Self.bytesBySize(ResourceAmounts(owner["resources"]["limits"]))) { $1 }
    }
    return bytes.filter { pools[$0.key] != nil }.reduce(into: [:]) { limits, limit in
      let (shift, unit) = limit.key >= 1 << 30 ? (30, "GB") : limit.key >= 1 << 20 ? (20, "MB") : (10, "KB")
      limits["\(limit.key >> shift)\(unit)"] = limit.value
    }
  }

  /// The page size of an `emptyDir` of the medium `HugePages` or `HugePages-SIZE`, and what the pod may use of it.
  ///
  /// - Returns: nil for another medium.
  public static func volume(_ emptyDir: Value, of pod: PodView) throws -> (pageBytes: Int64, bytes: Int64)? {
    guard let medium = emptyDir["medium"].string, (medium + "-").hasPrefix("HugePages-") else { return nil }
    let named = Value(String(medium.dropFirst(prefix.count))).quantity?.value
    let asked = bytesBySize(pod.limits).filter { medium == "HugePages" || $0.key == named }
    guard let only = asked.first else {
      throw PreparationError(
        "medium \(medium): hugePages storage requested, but there is no resource request for huge pages")
    }
    guard asked.count == 1 else {
      throw PreparationError("medium: \(medium) can't be used if container requests multiple huge page sizes")
    }
    let sizeLimit = emptyDir["sizeLimit"].quantity?.value ?? 0
    return (only.key, sizeLimit > 0 ? min(sizeLimit, only.value) : only.value)
  }

  private static func bytesBySize(_ resources: ResourceAmounts) -> [Int64: Int64] {
    var bytes: [Int64: Int64] = [:]
    for (name, amount) in resources.amounts where name.hasPrefix(prefix) {
      if let size = Value(String(name.dropFirst(prefix.count))).quantity?.value { bytes[size] = amount.value }
    }
    return bytes
  }
}
