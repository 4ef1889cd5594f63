import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// Objects as kubectl's arguments select them: `pods`, `deploy,svc web`, or `deploy/web cm/settings`.
public struct ObjectQuery: Sendable {
  /// One kind of the query.
  public struct Selection: Sendable {
    public let resource: ResourceDefinition
    /// Empty for all objects.
    public let names: [String]
    /// The beginning of the objects' keys in the store.
    let prefix: String
    let selector: LabelSelector

    func has(key: String) -> Bool { names.isEmpty || names.contains(String(key.split(separator: "/").last ?? "")) }
    func matches(_ object: Value) -> Bool { selector.matches(object["metadata"]["labels"]) }
  }

  static let builtIn: [ResourceDefinition] = Scheme.builtIn(at: .newest).resources.filter(\.isStored)

  private let kinds: [(word: String, names: [String])]
  /// Nil for all namespaces.
  public let namespace: String?
  private let selector: LabelSelector

  public init(_ words: [String], namespace: String?, selector: String?) throws {
    let pairs: [[String]] = words.map {
      $0.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
    }
    guard let first = words.first, !pairs.joined().contains(""), pairs.allSatisfy({ $0.count == pairs[0].count }) else {
      throw UsageFailure("name the objects as KIND[,KIND...] [NAME...], or as KIND/NAME...")
    }
    kinds =
      pairs[0].count == 2 ? pairs.map { ($0[0], [$0[1]]) } : first.commaSeparated.map { ($0, Array(words.dropFirst())) }
    self.namespace = namespace
    do { self.selector = try LabelSelector(selector ?? "") } catch { throw UsageFailure("--selector", cause: error) }
  }

  /// Whether the query can be resolved without the cluster's custom resources.
  var isBuiltIn: Bool { kinds.allSatisfy { $0.word != "all" && !Self.find($0.word, in: Self.builtIn).isEmpty } }

  /// - Parameter definitions: the CustomResourceDefinitions.
  func resolve(definitions: [Value]) throws -> [Selection] {
    let known: [ResourceDefinition] = Self.builtIn + definitions.compactMap(CustomResource.stored)
    return try kinds.flatMap { word, names -> [Selection] in
      let found: [ResourceDefinition] = Self.find(word, in: known)
      guard !found.isEmpty else { throw StartFailure("the cluster had no resource type \(quoted(word))") }
      return found.map { resource in
        let prefix: String = resource.storageKeyPrefix(namespace: resource.isNamespaced ? namespace ?? "" : "")
        return Selection(resource: resource, names: names, prefix: prefix, selector: selector)
      }
    }
  }

  /// The first resource with this name, which may end with its group, or else all resources of this category.
  private static func find(_ word: String, in resources: [ResourceDefinition]) -> [ResourceDefinition] {
    let wanted: String = word.lowercased()
    let named: ResourceDefinition? = resources.first { resource in
      let (group, version): (String, String) = (resource.kind.group, resource.kind.version)
      return ([resource.plural, resource.singular, resource.kind.kind.lowercased()] + resource.shortNames).contains {
        [$0, "\($0).\(group)", "\($0).\(version).\(group)"].contains(wanted)
      }
    }
    return named.map { [$0] } ?? resources.filter { $0.categories.contains(wanted) }.withDistinctStorage
  }
}

extension [ResourceDefinition] {
  /// The first of the versions that share a place in the store.
  var withDistinctStorage: [ResourceDefinition] {
    var seen: Set<String> = []
    return filter { seen.insert($0.storagePrefix).inserted }
  }
}
