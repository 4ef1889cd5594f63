import KubeAPI
import KubeSchema

/// The documents that tell clients which resources there are.
///
/// The aggregated form (two requests for everything) is what kubectl asks for since 1.26; the
/// legacy form is one document per group version. All are snapshots of a `Scheme`.
public struct Discovery: Sendable {
  private let scheme: Scheme
  /// The groups of the scheme, and those of other servers.
  private let groups: [(name: String, versions: [GroupVersion])]

  /// - Parameter others: what other servers serve. Only the legacy form tells of them: the other one would have to list
  ///   their resources.
  public init(_ scheme: Scheme, others: [GroupVersion] = []) {
    self.scheme = scheme
    var groups = scheme.groups
    for version in others {
      if let index = groups.firstIndex(where: { $0.name == version.group }) {
        if !groups[index].versions.contains(version) { groups[index].versions.append(version) }
      } else {
        groups.append((version.group, [version]))
      }
    }
    self.groups = groups
  }

  // MARK: Aggregated

  /// - Parameters:
  ///   - isCore: true for `/api`, false for `/apis`.
  ///   - version: of apidiscovery.k8s.io, `v2` or `v2beta1`, as the client accepted.
  public func aggregated(isCore: Bool, version: String = "v2") -> Value {
    let groups = scheme.groups.filter { $0.name.isEmpty == isCore }
    return [
      "kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/\(version)",
      "metadata": [:],
      "items": .array(
        groups.map { group in
          [
            "metadata": group.name.isEmpty ? [:] : ["name": Value(group.name)],
            "versions": .array(
              group.versions.map { version in
                [
                  "version": Value(version.version),
                  "resources": .array(scheme.resources(in: version).map(aggregated)),
                  "freshness": "Current",
                ]
              }),
          ]
        }),
    ]
  }

  private func aggregated(_ resource: ResourceDefinition) -> Value {
    var value: Value = [
      "resource": Value(resource.plural), "responseKind": responseKind(resource.kind),
      "scope": resource.isNamespaced ? "Namespaced" : "Cluster",
      "singularResource": Value(resource.singular), "verbs": Value(resource.verbs),
    ]
    if !resource.shortNames.isEmpty { value["shortNames"] = Value(resource.shortNames) }
    if !resource.categories.isEmpty { value["categories"] = Value(resource.categories) }
    if !resource.subresources.isEmpty {
      value["subresources"] = .array(
        resource.subresources.map {
          [
            "subresource": Value($0.name), "responseKind": responseKind($0.kind),
            "verbs": Value($0.verbs),
          ]
        })
    }
    return value
  }

  private func responseKind(_ kind: GroupVersionKind) -> Value {
    ["group": Value(kind.group), "version": Value(kind.version), "kind": Value(kind.kind)]
  }

  // MARK: Legacy

  /// `/api`: the versions of the core group.
  public func coreVersions(serverAddress: String) -> Value {
    let versions = scheme.groups.first { $0.name.isEmpty }?.versions ?? []
    return [
      "kind": "APIVersions", "versions": Value(versions.map(\.version)),
      "serverAddressByClientCIDRs": [
        ["clientCIDR": "0.0.0.0/0", "serverAddress": Value(serverAddress)]
      ],
    ]
  }

  /// `/apis`: all groups but the core.
  public var groupList: Value {
    [
      "kind": "APIGroupList", "apiVersion": "v1",
      "groups": .array(
        groups.filter { !$0.name.isEmpty }.map { group($0.name, $0.versions) }),
    ]
  }

  /// `/apis/GROUP`, or nil if there is no such group.
  public func group(_ name: String) -> Value? {
    guard let group = groups.first(where: { $0.name == name && !name.isEmpty }) else {
      return nil
    }
    var value: Value = ["kind": "APIGroup", "apiVersion": "v1"]
    for member in self.group(name, group.versions).members { value[member.key] = member.value }
    return value
  }

  private func group(_ name: String, _ versions: [GroupVersion]) -> Value {
    let list = versions.map { version -> Value in
      ["groupVersion": Value(version.apiVersion), "version": Value(version.version)]
    }
    return [
      "name": Value(name), "versions": .array(list), "preferredVersion": list.first ?? .null,
    ]
  }

  /// `/api/v1` or `/apis/GROUP/VERSION`, or nil if there is no such group version.
  public func resourceList(_ groupVersion: GroupVersion) -> Value? {
    guard scheme.groupVersions.contains(groupVersion) else { return nil }
    var resources: [Value] = []
    for resource in scheme.resources(in: groupVersion) {
      var value: Value = [
        "name": Value(resource.plural), "singularName": Value(resource.singular),
        "namespaced": Value(resource.isNamespaced), "kind": Value(resource.kind.kind),
        "verbs": Value(resource.verbs),
      ]
      if !resource.shortNames.isEmpty { value["shortNames"] = Value(resource.shortNames) }
      if !resource.categories.isEmpty { value["categories"] = Value(resource.categories) }
      if resource.isStored { value["storageVersionHash"] = Value(Self.hash(of: resource.storage.kind)) }
      resources.append(value)
      for subresource in resource.subresources {
        var value: Value = [
          "name": Value("\(resource.plural)/\(subresource.name)"), "singularName": "",
          "namespaced": Value(resource.isNamespaced),
        ]
        if subresource.kind.groupVersion != groupVersion {
          value["group"] = Value(subresource.kind.group)
          value["version"] = Value(subresource.kind.version)
        }
        value["kind"] = Value(subresource.kind.kind)
        value["verbs"] = Value(subresource.verbs)
        resources.append(value)
      }
    }
    return [
      "kind": "APIResourceList", "apiVersion": "v1",
      "groupVersion": Value(groupVersion.apiVersion), "resources": .array(resources),
    ]
  }
}

extension Discovery {
  /// Tells clients, opaquely, in which version a kind's objects are stored: it changes with that.
  private static func hash(of kind: GroupVersionKind) -> String {
    Base64.encode(ContentHash.bytes(Array("\(kind.apiVersion) \(kind.kind)".utf8)))
  }
}

/// A digest of a document, for ETags and the `hash` in its address: it changes with the content.
/// Not for security.
public enum ContentHash {
  /// 128 bits in hexadecimal: FNV-1a from two starting points.
  public static func hex(_ bytes: [UInt8]) -> String {
    var result = ""
    for start: UInt64 in [basis, 0x6c62_272e_07bb_0142] {
      let hash = number(bytes, from: start)
      let text = String(hash, radix: 16, uppercase: true)
      result += String(repeating: "0", count: 16 - text.count) + text
    }
    return result
  }

  /// 64 bits of it.
  static func bytes(_ bytes: [UInt8]) -> [UInt8] {
    withUnsafeBytes(of: number(bytes, from: basis).bigEndian) { Array($0) }
  }

  private static let basis: UInt64 = 0xcbf2_9ce4_8422_2325

  private static func number(_ bytes: [UInt8], from start: UInt64) -> UInt64 {
    bytes.reduce(start) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
  }
}
