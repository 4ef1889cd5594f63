import KubeAPI
import KubeClient

/// Looks up the cluster's storage objects for the filters that depend on CSI drivers. Only pods with claims ask.
public struct StorageCatalog: Sendable {
  /// The kinds that it is asked for.
  public static let types: [ResourceType] = [
    .volumeClaims, .volumes, .storageClasses, .csiNodes, .csiDrivers, .storageCapacities, .volumeAttachments,
  ]

  let find: @Sendable (ResourceType, ObjectKey) -> Value?
  /// The objects of one `group`.
  let list: @Sendable (ResourceType, _ group: String) -> [Value]

  /// A CSIStorageCapacity's class, or a VolumeAttachment's node.
  static func group(of object: Value) -> String {
    object["storageClassName"].string ?? object["spec"]["nodeName"].string ?? ""
  }

  func object(_ type: ResourceType, namespace: String = "", _ name: String) -> Value {
    find(type, ObjectKey(namespace: namespace, name: name)) ?? .null
  }
}

extension StorageCatalog {
  /// A catalog of lists.
  public init(_ objects: [ResourceType: [Value]] = [:]) {
    let byKey = objects.mapValues { Dictionary($0.map { (ObjectKey($0), $0) }) { first, _ in first } }
    let byGroup = objects.mapValues { Dictionary(grouping: $0, by: Self.group) }
    self.init(find: { byKey[$0]?[$1] }, list: { byGroup[$0]?[$1] ?? [] })
  }
}
