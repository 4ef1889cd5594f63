import KubeAPI
import KubeSchema

/// The documents that tell clients which resources there are.
///
/// The aggregated form (two requests for everything) is what kubectl asks for since 1.26; the
/// legacy form is one document per group version. All are snapshots of a `Scheme`.
public struct Discovery: Sendable {
  private let scheme: Scheme
  /// What aggregated servers serve. It replaces the scheme's resources of the same group version.
  private let others: [RegisteredVersion]

  public init(_ scheme: Scheme, others: [RegisteredVersion] = []) {
    self.scheme = scheme
    self.others = others.filter { !$0.groupVersion.group.isEmpty }
  }

  private var groups: [(name: String, versions: [GroupVersion])] {
    let local: [GroupVersion] = scheme.groupVersions.filter { other($0) == nil }
    return RegisteredVersion.groups(of: local.map { RegisteredVersion(local: $0) } + others)
  }

  private func other(_ version: GroupVersion) -> RegisteredVersion? { others.first { $0.groupVersion == version } }

  // MARK: Aggregated

  /// - Parameters:
  ///   - isCore: true for `/api`, false for `/apis`.
  ///   - version: of apidiscovery.k8s.io, `v2` or `v2beta1`, as the client accepted.
  public func aggregated(isCore: Bool, version: String = "v2") -> Value {
    let groups = groups.filter { $0.name.isEmpty == isCore }
    return [
      "kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/\(version)",
      "metadata": [:],
      "items": .array(
        groups.map { group in
          [
            "metadata": group.name.isEmpty ? [:] : ["name": Value(group.name)],
            "versions": .array(group.versions.map { entry(of: $0) }),
          ]
        }),
    ]
  }

  private func entry(of version: GroupVersion) -> Value {
    let name: Value = Value(version.version)
    guard let other: RegisteredVersion = other(version) else {
      return [
        "version": name, "resources": .array(scheme.resources(in: version).map(aggregated)), "freshness": "Current",
      ]
    }
    // A client then knows that its view is partial, and doesn't take the version's objects for deleted.
    guard let listed: [Value] = other.resources else { return ["version": name, "freshness": "Stale"] }
    return ["version": name, "resources": .array(nested(listed, in: version)), "freshness": "Current"]
  }

  /// Converts the entries of an APIResourceList, in which a subresource is named `pods/log`.
  private func nested(_ listed: [Value], in version: GroupVersion) -> [Value] {
    var resources: [Value] = []
    var places: [Substring: Int] = [:]
    for entry in listed {
      let names: [Substring] = (entry["name"].string ?? "").split(separator: "/", maxSplits: 1)
      guard let parent: Substring = names.first else { continue }
      let kind: Value = responseKind(
        GroupVersionKind(
          group: entry["group"].string ?? version.group, version: entry["version"].string ?? version.version,
          kind: entry["kind"].string ?? ""))
      // The server's JSON isn't validated, and one value of a wrong type would keep clients from reading any group.
      let verbs: Value = Value(entry["verbs"].strings)
      let place: Int = places[parent] ?? resources.count
      if places.updateValue(place, forKey: parent) == nil {
        // Metrics adapters list subresources without their parent. Clients skip a resource whose kind is empty.
        resources.append([
          "resource": Value(String(parent)), "responseKind": ["group": "", "version": "", "kind": ""],
          "scope": entry["namespaced"] == true ? "Namespaced" : "Cluster", "singularResource": "", "verbs": [],
        ])
      }
      if names.count == 2 {
        resources[place]["subresources"].append([
          "subresource": Value(String(names[1])), "responseKind": kind, "verbs": verbs,
        ])
        continue
      }
      resources[place]["responseKind"] = kind
      resources[place]["singularResource"] = Value(entry["singularName"].string ?? "")
      resources[place]["verbs"] = verbs
      for key in ["shortNames", "categories"] where !entry[key].strings.isEmpty {
        resources[place][key] = Value(entry[key].strings)
      }
    }
    return resources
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
    let versions = scheme.groupVersions.filter(\.group.isEmpty)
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
