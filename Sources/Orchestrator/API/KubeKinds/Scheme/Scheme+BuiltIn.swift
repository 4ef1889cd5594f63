import KubeAPI
import KubeSchema
import Synchronization

extension Scheme {
  /// The kinds of the built-in API in the oldest version: every server has them, and stores its objects as them.
  public static let builtIn: Scheme = builtIn(at: .oldest)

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
