import KubeAPI
import KubeClient
import Logging
import PKI
import Primitives

/// What all controllers of one process share: one cache a kind, one client, one voice.
public final class ControllerContext: Sendable {
  /// The manager's own; see `ControllerAccounts`.
  let ownClient: APIClient
  public var client: APIClient { ControllerAccounts.client ?? ownClient }
  public let events: EventRecorder
  public let log: Logger
  let informers: SharedInformers
  let observed: ObservedClock = ObservedClock()

  /// Who speaks of a kind, where it isn't named after it.
  private static let speakers = [
    "HorizontalPodAutoscaler": "horizontal-pod-autoscaler",
    "PersistentVolumeClaim": "persistentvolume-controller", "Pod": "taint-eviction-controller",
    "PodDisruptionBudget": "controllermanager",
    "ReplicationController": "replication-controller",
  ]

  /// The certificates that the API server's leads to, for pods; nil if they aren't known.
  let rootCertificates: String?
  let monitoring: NodeMonitoring
  /// Who signs the certificates of nodes; nil where this process doesn't have the key.
  let authority: CertificateAuthority?

  public init(
    client: APIClient, rootCertificates: String? = nil, monitoring: NodeMonitoring = .init(),
    authority: CertificateAuthority? = nil, log: Logger
  ) {
    ownClient = client
    self.rootCertificates = rootCertificates
    self.monitoring = monitoring
    self.authority = authority
    self.log = log
    events = EventRecorder(client: client, log: log) { object in
      // Kubernetes' names: each controller speaks of its own kind.
      let kind = object["kind"].string ?? ""
      return ControllerContext.speakers[kind] ?? "\(kind.lowercased())-controller"
    }
    informers = SharedInformers { type in
      let trimmer = type == .pods ? PodTrimmer() : nil
      let informer = Informer(type, client: client, log: log) { trimmer?.trim($0) ?? $0 }
      ControllerContext.addIndexes(to: informer)
      return informer
    }
  }

  /// The shared cache of a kind. Some controller must ask for the kind in its `init`; see ``SharedInformers``.
  func informer(_ type: ResourceType) -> Informer { informers.informer(type) }

  /// Reads an object from the API server, and requests a `Recheck` if the cache lacks it.
  func findCurrent(_ type: ResourceType, namespace: String? = nil, name: String) async throws -> Value? {
    guard let current = try await client.find(type, namespace: namespace, name: name) else { return nil }
    let cached: Value? = informer(type).get(namespace: namespace ?? "", name: name)
    if cached.map(AnyObjectView.init)?.uid != AnyObjectView(current).uid { Recheck.request() }
    return current
  }

  /// Whether a cached object is the newest version. If not, an event of its informer follows.
  func isCurrent(_ object: some ObjectView, _ type: ResourceType) async throws -> Bool {
    let current: Value? = try await client.find(type, namespace: object.namespace, name: object.name)
    return current.map { AnyObjectView($0).resourceVersion } == object.resourceVersion
  }

  /// The custom resources that are established now. The cache may lack the newest ones.
  func currentDefinitions() async throws -> [CustomResourceDefinitionView] {
    var definitions: [CustomResourceDefinitionView] = []
    for listed in try await client.listMetadata(.customResourceDefinitions) {
      var definition: Value? = informer(.customResourceDefinitions).get(name: listed.name)
      if definition.map(AnyObjectView.init)?.resourceVersion != listed.resourceVersion {
        definition = try await client.find(.customResourceDefinitions, name: listed.name)
      }
      if let definition { definitions.append(CustomResourceDefinitionView(definition)) }
    }
    return definitions.filter(\.isEstablished)
  }
}
