import KubeAPI
import KubeSchema
import Synchronization

extension Scheme {
  /// Every built-in resource, for code that needs its name or its place in the store. The resources of the oldest
  /// version have that version's fields and rules. A server may lack the others.
  public static let builtIn: Scheme = {
    var scheme: Scheme = builtIn(at: .oldest)
    for resource in builtIn(at: .newest).resources where scheme.resource(resource.groupResource) == nil {
      scheme.register(resource)
    }
    return scheme
  }()

  /// A process pays only for the versions that it asks for.
  private static let builtIns: Mutex<[KubernetesVersion: Scheme]> = Mutex([:])

  /// The kinds of the built-in API, with the fields and rules of a version.
  public static func builtIn(at version: KubernetesVersion) -> Scheme {
    builtIns.withLock { schemes in
      let scheme: Scheme =
        schemes[version]
        ?? Scheme(ResourceDefinition.declared, at: version) { $0.printer.at(version, kind: $0.kind.kind) }
      schemes[version] = scheme
      return scheme
    }
  }
}
