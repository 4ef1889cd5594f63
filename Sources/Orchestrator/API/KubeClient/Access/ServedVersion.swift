import KubeAPI
import Synchronization

/// The version of Kubernetes that a component behaves as. It can rise while the component runs, so read it at each use.
public final class ServedVersion: Sendable {
  private let version: Mutex<KubernetesVersion> = Mutex(.oldest)

  public var current: KubernetesVersion {
    get { version.withLock { $0 } }
    set { version.withLock { $0 = newValue } }
  }

  public func has(_ feature: Feature) -> Bool { current.has(feature) }
}
