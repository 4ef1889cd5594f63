import KubeAPI
import Primitives

/// The PersistentVolumes without a claim, by storage class and host, the smallest first.
struct FreeVolumes: Sendable {
  final class Entry: Sendable {
    let volume: VolumeView
    let name: String
    let capacity: Quantity
    /// The volume's fields that a claim without a selector is matched against, as JSON.
    let traits: String
    /// The values of the host label that its node affinity lists; nil if other nodes may reach it.
    fileprivate let hosts: Set<String>?
    /// Whether its node affinity asks for the host alone.
    private let isHostEnough: Bool

    fileprivate init(_ volume: VolumeView) {
      (self.volume, name, capacity) = (volume, volume.name, volume.capacity)
      let spec: Value = volume.object["spec"]
      traits =
        Value.array(["capacity", "accessModes", "volumeMode", "volumeAttributesClassName"].map { spec[$0] }).jsonString
      let terms: [Value] = spec["nodeAffinity"]["required"]["nodeSelectorTerms"].elements
      let lists: [[String]] = terms.compactMap { term in
        term["matchExpressions"].elements.first { $0["key"].string == Topology.hostKey && $0["operator"] == "In" }?[
          "values"
        ].strings
      }
      hosts = !terms.isEmpty && lists.count == terms.count ? Set(lists.joined()) : nil
      isHostEnough =
        hosts != nil && terms.allSatisfy { $0["matchExpressions"].elements.count == 1 && $0["matchFields"].isEmpty }
    }

    fileprivate func isBefore(_ other: Entry) -> Bool { (capacity, name) < (other.capacity, other.name) }

    /// - Parameter node: a node whose hostname label was used to look up this entry.
    fileprivate func isReachable(from node: NodeView) -> Bool { isHostEnough || volume.isReachable(from: node) }

    fileprivate var groups: [Group] {
      hosts?.map { Group(className: volume.className, host: $0) } ?? [Group(className: volume.className, host: nil)]
    }
  }

  fileprivate struct Group: Hashable {
    let className: String
    let host: String?
  }

  private var entries: [String: Entry] = [:]
  /// No list is empty.
  private var groups: [Group: [Entry]] = [:]

  init(_ volumes: [VolumeView] = []) { for volume in volumes { update(volume) } }

  mutating func update(_ volume: VolumeView, isDeleted: Bool = false) {
    if let old: Entry = entries.removeValue(forKey: volume.name) {
      for group in old.groups {
        groups[group]?.removeAll { $0 === old }
        if groups[group]?.isEmpty == true { groups[group] = nil }
      }
    }
    let isAvailable: Bool = volume.object["status"]["phase"].string ?? "Available" == "Available"
    guard !isDeleted, isAvailable, volume.claim.isNull, !volume.isBeingDeleted else { return }
    let new: Entry = Entry(volume)
    entries[new.name] = new
    for group in new.groups {
      let position: Int = groups[group]?.partitioningIndex { new.isBefore($0) } ?? 0
      groups[group, default: []].insert(new, at: position)
    }
  }

  func volume(named name: String) -> VolumeView? { entries[name]?.volume }

  /// The smallest suitable volume of a class that a node can reach.
  func smallest(of className: String, at node: NodeView, where suits: (Entry) -> Bool) -> Entry? {
    func first(on host: String?) -> Entry? {
      groups[Group(className: className, host: host)]?.first { suits($0) && $0.isReachable(from: node) }
    }
    let shared: Entry? = first(on: nil)
    guard let host: String = node.labels[Topology.hostKey].string, let local: Entry = first(on: host) else {
      return shared
    }
    return shared?.isBefore(local) == true ? shared : local
  }
}
