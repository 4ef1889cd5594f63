import HTTP1Client
import KubeAPI
import KubeClient
import Logging
import PKI

/// All controllers, in one process. Of several such processes one works: the holder of the lease.
public struct ControllerManager: Sendable {
  private let client: APIClient
  private let rootCertificates: String?
  private let monitoring: NodeMonitoring
  private let authority: CertificateAuthority?
  private let podCIDRAllocators: [PodCIDRAllocator]
  private let loadBalancer: LoadBalancerSettings
  private let addOnObjects: [AddOnObject]
  private let accounts: ControllerAccounts?
  private let election: LeaderElection
  private let log: Logger
  /// The retention of the cluster's archive, as a duration's text; nil for the default.
  public var archiveRetention: String?
  /// The age at which a PodCertificateRequest is deleted. Source: kube-controller-manager.
  public var podCertificateRequestLifetime: Duration = .seconds(900)

  /// How much longer than for all other kinds the controllers wait for the list of Secrets.
  private static let secretsWait: Duration = .seconds(10)

  /// The lease by which one of several is chosen.
  public static let election = LeaderElection.Settings(name: "kube-controller-manager")

  /// - Parameters:
  ///   - identity: this process, unlike any other.
  ///   - podCIDRAllocators: one for each family, the primary first; none where nodes bring their own.
  ///   - rootCertificates: what pods are to trust when they call the API server, in PEM.
  ///   - accounts: nil where all controllers act as `client`.
  public init(
    client: APIClient, identity: String, election: LeaderElection.Settings = Self.election,
    rootCertificates: String? = nil, monitoring: NodeMonitoring = NodeMonitoring(),
    authority: CertificateAuthority? = nil, podCIDRAllocators: [PodCIDRAllocator] = [],
    loadBalancer: LoadBalancerSettings = LoadBalancerSettings(), addOnObjects: [AddOnObject] = [],
    accounts: ControllerAccounts? = nil, log: Logger
  ) {
    self.client = client
    self.rootCertificates = rootCertificates
    self.monitoring = monitoring
    self.authority = authority
    self.podCIDRAllocators = podCIDRAllocators
    self.loadBalancer = loadBalancer
    self.addOnObjects = addOnObjects
    self.accounts = accounts
    self.log = log
    self.election = LeaderElection(election, identity: identity, client: client, log: log)
  }

  /// Runs until the task is cancelled.
  public func run() async {
    while !Task.isCancelled {
      let (client, certificates, log) = (client, rootCertificates, log)
      await election.run { [monitoring, authority, podCIDRAllocators, loadBalancer, addOnObjects, accounts] in
        let context = ControllerContext(
          client: client, rootCertificates: certificates, monitoring: monitoring, authority: authority, log: log)
        await onEventLoops {
          await Self.work(
            context, podCIDRAllocators, loadBalancer, addOnObjects, accounts, archiveRetention,
            podCertificateRequestLifetime)
        }
      }
    }
  }

  private static func work(
    _ context: ControllerContext, _ podCIDRAllocators: [PodCIDRAllocator], _ loadBalancer: LoadBalancerSettings,
    _ addOnObjects: [AddOnObject], _ accounts: ControllerAccounts?, _ archiveRetention: String?,
    _ requestLifetime: Duration
  ) async {
    let quotas: ResourceQuotaController = ResourceQuotaController(context)
    var controllers: [(ControllerAccounts.Identity, @Sendable () async -> Void)] = [
      ("deployment-controller", DeploymentController(context).run),
      ("replicaset-controller", ReplicaSetController(context, context.informer(.replicaSets)).run),
      ("replication-controller", ReplicaSetController(context, context.informer(.replicationControllers)).run),
      ("daemon-set-controller", DaemonSetController(context).run),
      ("statefulset-controller", StatefulSetController(context).run),
      ("job-controller", JobController(context).run),
      ("ttl-after-finished-controller", JobTTLController(context).run),
      ("cronjob-controller", CronJobController(context).run),
      ("endpoint-controller", EndpointsController(context).run),
      ("endpointslice-controller", EndpointSliceController(context).run),
      ("endpointslicemirroring-controller", EndpointSliceMirroringController(context).run),
      ("disruption-controller", DisruptionController(context).run),
      ("namespace-controller", NamespaceController(context).run),
      ("service-account-controller", ServiceAccountController(context).run),
      ("root-ca-cert-publisher", RootCertificateController(context).run),
      ("certificate-controller", CertificateController(context).run),
      ("node-controller", NodeLifecycleController(context).run),
      ("ttl-controller", NodeTTLController(context).run),
      ("node-controller", TaintEvictionController(context).run),
      ("pod-garbage-collector", PodGarbageController(context).run),
      ("persistent-volume-binder", VolumeController(context, archiveRetention: archiveRetention).run),
      ("attachdetach-controller", AttachDetachController(context).run),
      ("volumeattributesclass-protection-controller", AttributesClassController(context).run),
      ("ephemeral-volume-controller", EphemeralVolumeController(context).run),
      ("horizontal-pod-autoscaler", AutoscalerController(context).run),
      ("resourcequota-controller", quotas.run),
      ("service-controller", LoadBalancerController(context, loadBalancer).run),
      ("clusterrole-aggregation-controller", RoleAggregationController(context).run),
      ("bootstrap-signer", BootstrapSigner(context).run), ("token-cleaner", TokenCleaner(context).run),
      (.manager, TokenSecretController(context).run), (.manager, NetworkPolicyController(context).run),
      (.managerIfAllowed(group: "networking.k8s.io", resource: "ingressclasses"), IngressController(context).run),
    ]
    if !podCIDRAllocators.isEmpty {
      controllers.append(("node-controller", PodCIDRController(context, podCIDRAllocators).run))
    }
    controllers.append((.manager, AddOnController(context, addOnObjects).run))
    // After them, so that it shares the informers that the others have asked for.
    let garbage = GarbageCollector(context)
    controllers.append(("generic-garbage-collector", garbage.run))
    let ranges: Informer = garbage.informer(.serviceCIDRs)
    controllers.append(("service-cidrs-controller", ServiceCIDRController(context, ranges: ranges).run))
    controllers += podCertificateControllers(context, garbage, accounts, requestLifetime)
    let migrator: MigrationController =
      MigrationController(context, migrations: garbage.informer(.storageVersionMigrations))
    controllers.append((.manager, { await migrator.run(as: accounts) }))
    let devices: DeviceCaches = DeviceCaches(garbage)
    quotas.follow(claims: devices.claims, classes: garbage.informer(.deviceClasses), context)
    // Only kube-apiserver requires the accounts. Martlet's own server releases quota with each write.
    if accounts != nil { quotas.followReleases(in: garbage.kinds.builtIn, context) }
    controllers.append(("resource-claim-controller", PodClaimController(context, devices).run))
    controllers.append(("resource-claim-controller", ClaimReleaseController(context, devices).run))
    controllers.append(("device-taint-eviction-controller", DeviceTaintController(context, devices).run))
    await withTaskGroup(of: Void.self) { [controllers] group in
      group.addTask { await garbage.runInformers() }
      group.addTask { await withTaskGroup(of: Void.self) { await context.informers.start(in: &$0) } }
      await waitForCaches(context)
      group.addTask {
        await context.observed.run { context.informer(.nodes).isWatching && context.informer(.leases).isWatching }
      }
      for (identity, run) in controllers {
        group.addTask { if let accounts { await accounts.run(as: identity, context, run) } else { await run() } }
      }
    }
  }

  /// These controllers start, and get their service accounts, only once the API server has their kinds.
  private static func podCertificateControllers(
    _ context: ControllerContext, _ garbage: GarbageCollector, _ accounts: ControllerAccounts?, _ lifetime: Duration
  ) -> [(ControllerAccounts.Identity, @Sendable () async -> Void)] {
    let bundles: Informer = garbage.informer(.clusterTrustBundles)
    let requests: Informer = garbage.informer(.podCertificateRequests)
    let publisher: TrustBundlePublisher = TrustBundlePublisher(context, bundles: bundles)
    let cleaner = PodCertificateRequestCleaner(context, requests: requests, lifetime: lifetime)
    let controllers: [(Informer, ControllerAccounts.Identity, @Sendable () async -> Void)] = [
      (bundles, "kube-apiserver-serving-clustertrustbundle-publisher", publisher.run),
      (requests, "podcertificaterequestcleaner", cleaner.run),
    ]
    return controllers.map { informer, identity, run in
      @Sendable func start() async {
        await informer.waitUntilSynced()
        if let accounts { await accounts.run(as: identity, context, run) } else { await run() }
      }
      return (.manager, start)
    }
  }

  /// Secrets can't be listed while one of them can't be decrypted. That must not keep all controllers from starting.
  private static func waitForCaches(_ context: ControllerContext) async {
    for informer in context.informers.all where informer.type != .secrets { await informer.waitUntilSynced() }
    let secrets = context.informer(.secrets)
    _ = await within(secretsWait) { await secrets.waitUntilSynced() }
    if !secrets.isSynced, !Task.isCancelled {
      context.log.error("Secrets can't be listed: they are not garbage-collected, and token Secrets are not filled")
    }
  }
}
