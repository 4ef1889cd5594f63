import KubeAPI

/// The resources that a server knows: a value, so that what is served at one moment (with custom
/// resources, which come and go) is a snapshot.
public struct Scheme: Sendable {
  /// The version of Kubernetes that the built-in kinds follow.
  public private(set) var version: KubernetesVersion = .oldest
  /// In the order of registration, which is the order of discovery within a group.
  public private(set) var resources: [ResourceDefinition] = []
  /// Group versions in the order of their first registration.
  public private(set) var groupVersions: [GroupVersion] = []
  /// Where the resources lie in the store.
  public private(set) var storage = StorageLayout()
  /// Another number for other custom kinds: what was made of a scheme is good while this is the same.
  public var revision: Int64 = 0
  private var byResource: [ResourceKey: Int] = [:]
  private var byKind: [GroupVersionKind: Int] = [:]
  /// Where each resource is in the version that came first.
  private var firstVersions: [GroupResource: Int] = [:]

  private struct ResourceKey: Hashable {
    let groupVersion: GroupVersion
    let plural: String
  }

  public init() {}

  /// Fits the built-in kinds to a version of Kubernetes: their fields, their rules, and their tables by `printer`.
  package init(
    _ declared: [ResourceDefinition], at version: KubernetesVersion, printer: (ResourceDefinition) -> TablePrinter
  ) {
    self.version = version
    var gates: GatedFields.Builder = GatedFields.Builder(version)
    for resource in declared where !gates.names.contains(resource.schema.type.name) {
      let gated: GatedFields = gates.fields(of: .object(resource.schema.id))
      register(ResourceDefinition(resource, at: version, gated: gated, printer: printer(resource)))
    }
    // A server may learn of a raised version after another one has stored the first object of a new kind. Its cache
    // must not drop that object.
    for resource in declared where self.resource(resource.groupResource) == nil {
      storage.add(resource, isServed: false)
    }
  }

  /// Adds a resource, or replaces the one of the same group, version and plural.
  public mutating func register(_ resource: ResourceDefinition) {
    storage.add(resource)
    let key = ResourceKey(groupVersion: resource.groupVersion, plural: resource.plural)
    if let index = byResource[key] {
      byKind[resources[index].kind] = nil
      resources[index] = resource
      byKind[resource.kind] = index
      return
    }
    byResource[key] = resources.count
    byKind[resource.kind] = resources.count
    if firstVersions[resource.groupResource] == nil { firstVersions[resource.groupResource] = resources.count }
    resources.append(resource)
    if !groupVersions.contains(resource.groupVersion) {
      groupVersions.append(resource.groupVersion)
    }
  }

  public func resource(_ groupVersion: GroupVersion, _ plural: String) -> ResourceDefinition? {
    byResource[ResourceKey(groupVersion: groupVersion, plural: plural)].map { resources[$0] }
  }

  /// A resource in the version that was registered first.
  public func resource(_ name: GroupResource) -> ResourceDefinition? {
    firstVersions[name].map { resources[$0] }
  }

  public func resource(for kind: GroupVersionKind) -> ResourceDefinition? {
    byKind[kind].map { resources[$0] }
  }

  public func resources(in groupVersion: GroupVersion) -> [ResourceDefinition] {
    resources.filter { $0.groupVersion == groupVersion }
  }
}
