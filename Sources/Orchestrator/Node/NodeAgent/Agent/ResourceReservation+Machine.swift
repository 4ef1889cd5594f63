import Containers
import KubeAPI
import Linux
import Primitives

extension ResourceReservation {
  /// The limits of the pods' cgroups on this machine.
  ///
  /// - Parameter directory: where pods write; nil leaves storage unchecked.
  /// - Throws: if nothing of a resource is left for pods.
  public func limits(directory: String?) throws(UsageFailure) -> NodeLimits {
    try limits { Self.capacity($0, directory) }
  }

  /// What pods may request on this machine, by the resource's name in a manifest.
  func allocatable(_ name: String, directory: String) -> Quantity {
    guard let resource = Resource(rawValue: name), let total = Self.capacity(resource, directory) else { return .zero }
    return resource.quantity(allocatable(resource, of: total))
  }

  private static func capacity(_ resource: Resource, _ directory: String?) -> Int64? {
    switch resource {
    case .cpu: return Int64(Machine.processors) * 1_000
    case .memory: return Machine.memoryBytes
    case .pid: return Machine.tasks?.most
    case .storage:
      guard var path = directory else { return nil }
      // The directory doesn't exist before the first start, so measure its nearest existing ancestor.
      while !Disk.exists(path + "/"), let slash = path.lastIndex(of: "/") { path = String(path[..<slash]) }
      return Disk.capacity(of: path + "/")?.total
    }
  }
}
