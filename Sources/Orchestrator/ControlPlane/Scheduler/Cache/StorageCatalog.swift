import KubeAPI
import KubeClient

/// Looks up the cluster's storage objects for the filters that depend on CSI drivers. It is used only for pods with
/// claims.
public struct StorageCatalog: Sendable {
  /// The kinds that the catalog must provide.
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
  /// A catalog backed by lists of objects.
  public init(_ objects: [ResourceType: [Value]] = [:]) { self.init(objects, key: ObjectKey.init) { $0 } }

  /// A catalog of lists whose items are parsed when they are asked for.
  public init<Item: Sendable>(
    _ items: [ResourceType: [Item]], key: (Item) -> ObjectKey, value: @escaping @Sendable (Item) -> Value
  ) {
    let byKey = items.mapValues { Dictionary($0.map { (key($0), $0) }) { first, _ in first } }
    let byGroup = items.filter { $0.key == .storageCapacities || $0.key == .volumeAttachments }
      .mapValues { Dictionary(grouping: $0) { Self.group(of: value($0)) } }
    self.init(find: { byKey[$0]?[$1].map(value) }, list: { byGroup[$0]?[$1]?.map(value) ?? [] })
  }
}
