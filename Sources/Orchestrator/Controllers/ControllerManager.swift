import PKI
import KubeAPI
import KubeClient
import Logging

/// All controllers, in one process. Of several such processes one works: the holder of the lease.
public struct ControllerManager: Sendable {
  private let client: APIClient
  private let rootCertificates: String?
  private let monitoring: NodeMonitoring
  private let authority: CertificateAuthority?
  private let podCIDRAllocator: PodCIDRAllocator?
  private let loadBalancer: LoadBalancerSettings
  private let election: LeaderElection
  private let log: Logger

  /// How much longer than for all other kinds the controllers wait for the list of Secrets.
  private static let secretsWait: Duration = .seconds(10)

  /// The lease by which one of several is chosen.
  public static let election = LeaderElection.Settings(name: "kube-controller-manager")

  /// - Parameters:
  ///   - identity: this process, unlike any other.
  ///   - podCIDRAllocator: assigns pod CIDRs to nodes; nil where they bring their own.
  ///   - rootCertificates: what pods are to trust when they call the API server, in PEM.
  public init(
    client: APIClient, identity: String, election: LeaderElection.Settings = Self.election,
    rootCertificates: String? = nil, monitoring: NodeMonitoring = NodeMonitoring(),
    authority: CertificateAuthority? = nil, podCIDRAllocator: PodCIDRAllocator? = nil,
    loadBalancer: LoadBalancerSettings = LoadBalancerSettings(), log: Logger
  ) {
    self.client = client
    self.rootCertificates = rootCertificates
    self.monitoring = monitoring
    self.authority = authority
    self.podCIDRAllocator = podCIDRAllocator
    self.loadBalancer = loadBalancer
    self.log = log
    self.election = LeaderElection(election, identity: identity, client: client, log: log)
  }

  /// Runs until the task is cancelled.
  public func run() async {
    while !Task.isCancelled {
      let (client, certificates, log) = (client, rootCertificates, log)
      await election.run { [monitoring, authority, podCIDRAllocator, loadBalancer] in
        await Self.work(
          ControllerContext(
            client: client, rootCertificates: certificates, monitoring: monitoring,
            authority: authority, log: log), podCIDRAllocator, loadBalancer)
      }
    }
  }

  private static func work(
    _ context: ControllerContext, _ podCIDRAllocator: PodCIDRAllocator?, _ loadBalancer: LoadBalancerSettings
  ) async {
    var controllers: [@Sendable () async -> Void] = [
      DeploymentController(context).run, ReplicaSetController(context, context.informer(.replicaSets)).run,
      ReplicaSetController(context, context.informer(.replicationControllers)).run,
      DaemonSetController(context).run, StatefulSetController(context).run,
      JobController(context).run, JobTTLController(context).run, CronJobController(context).run,
      EndpointsController(context).run, EndpointSliceController(context).run,
      EndpointSliceMirroringController(context).run, DisruptionController(context).run,
      NamespaceController(context).run, ServiceAccountController(context).run, RootCertificateController(context).run,
      CertificateController(context).run, NodeLifecycleController(context).run,
      NodeTTLController(context).run,
      TaintEvictionController(context).run, PodGarbageController(context).run,
      VolumeController(context).run, EphemeralVolumeController(context).run,
      AutoscalerController(context).run, ResourceQuotaController(context).run,
      TokenSecretController(context).run,
      LoadBalancerController(context, loadBalancer).run, NetworkPolicyController(context).run,
      IngressController(context).run, BootstrapSigner(context).run, TokenCleaner(context).run,
    ]
    if let podCIDRAllocator { controllers.append(PodCIDRController(context, podCIDRAllocator).run) }
    // Last, so that it shares the informers that the others have asked for.
    let garbage = GarbageCollector(context)
    controllers.append(garbage.run)
    await withTaskGroup(of: Void.self) { [controllers] group in
      group.addTask { await garbage.runInformers() }
      group.addTask { await withTaskGroup(of: Void.self) { await context.informers.start(in: &$0) } }
      await waitForCaches(context)
      for run in controllers { group.addTask { await run() } }
    }
  }

  /// Secrets can't be listed while one of them can't be decrypted. That must not keep all controllers from starting.
  private static func waitForCaches(_ context: ControllerContext) async {
    for informer in context.informers.all where informer.type != .secrets { await informer.waitUntilSynced() }
    let secrets = context.informer(.secrets)
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await secrets.waitUntilSynced() }
      group.addTask { try? await Task.sleep(for: secretsWait) }
      await group.next()
      group.cancelAll()
    }
    if !secrets.isSynced, !Task.isCancelled {
      context.log.error("Secrets can't be listed: garbage collection and token Secrets wait for them")
    }
  }
}
