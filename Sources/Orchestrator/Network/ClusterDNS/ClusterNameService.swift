import KubeAPI
import KubeClient
import Logging
import NIOPosix
import Primitives

/// A ``NameServer`` with the caches that it answers from. The node agent has one, and `martlet dns` another on the same
/// address, so that pods get answers while either process is down.
///
/// It opens its port only once the caches have synced: with an empty cache it would deny names that exist, and clients
/// would believe that. From then on it needs no API server. Without permission to watch EndpointSlices, it falls back
/// to ``FetchedEndpoints``.
public final class ClusterNameService: Sendable {
  private static let byService = "service"
  private static let byAddress: String = "address"
  private static let byNamespace: String = "namespace"

  private let client: APIClient
  private let services: Informer
  private let slices: Informer
  private let server: NameServer
  private let nodeName: String
  private let logger: Logger

  /// The caller runs `services`.
  public init(
    domain: String, nodeName: String, resolver: NodeResolver, services: Informer, client: APIClient, logger: Logger
  ) {
    let slices = Informer(.endpointSlices, client: client, log: logger)
    slices.addIndex(Self.byService) { slice in
      let service = slice["metadata"]["labels"]["kubernetes.io/service-name"].string
      return service.map { ["\(slice["metadata"]["namespace"].string ?? "")/\($0)"] } ?? []
    }
    Self.indexAddresses(services, slices)
    services.addIndex(Self.byNamespace) { [ObjectKey($0).namespace] }
    let fetched = FetchedEndpoints(client: client)
    let names = ClusterNames(
      domain: domain, service: { services.get(namespace: $0, name: $1) },
      slices: {
        slices.isSynced
          ? slices.list(index: Self.byService, "\($0)/\($1)") : fetched.slices(of: ObjectKey(namespace: $0, name: $1))
      }, hasServices: { services.contains(index: Self.byNamespace, $0) },
      services: { Self.services(at: $0, services, slices) })
    server = NameServer(names, resolver: resolver, group: MultiThreadedEventLoopGroup.singleton, logger: logger) {
      slices.isSynced ? true : await fetched.fetch(ObjectKey(namespace: $0, name: $1))
    }
    self.client = client
    self.nodeName = nodeName
    self.services = services
    self.slices = slices
    self.logger = logger
  }

  private static func indexAddresses(_ services: Informer, _ slices: Informer) {
    services.addIndex(byAddress) { ServiceView($0).addresses.compactMap { IPAddress($0)?.description } }
    slices.addIndex(byAddress) { slice in
      // Index only the slices that may belong to a headless Service. Most slices come from the EndpointSlice
      // controller, which labels the slices of headless Services.
      let labels: Value = slice["metadata"]["labels"]
      guard
        labels.has("service.kubernetes.io/headless")
          || labels["endpointslice.kubernetes.io/managed-by"] != "endpointslice-controller.k8s.io"
      else { return [] }
      return slice["endpoints"].elements.flatMap { $0["addresses"].strings }.compactMap { IPAddress($0)?.description }
    }
  }

  private static func services(at address: IPAddress, _ services: Informer, _ slices: Informer) -> [Value] {
    guard slices.isSynced else { return services.list() }
    return services.list(index: byAddress, address.description)
      + slices.list(index: byAddress, address.description).compactMap { slice in
        slice["metadata"]["labels"]["kubernetes.io/service-name"].string
          .flatMap { services.get(namespace: ObjectKey(slice).namespace, name: $0) }
      }
  }

  /// Serves at an address until the task is cancelled. To be called once.
  ///
  /// - Parameter isServing: called whenever the port has been opened.
  public func run(address: IPAddress, port: Int = 53, isServing: @escaping @Sendable () -> Void = {}) async {
    let (addresses, sink) = AsyncStream.makeStream(of: IPAddress.self)
    sink.yield(address)
    await run(addresses, port: port, isServing: isServing)
    sink.finish()
  }

  /// Serves at the gateway address of the Node's pod CIDR. An agent started with `--pod-cidr` writes that CIDR to its
  /// Node.
  public func runAtGateway(port: Int = 53, isServing: @escaping @Sendable () -> Void = {}) async {
    let (addresses, sink) = AsyncStream.makeStream(of: IPAddress.self, bufferingPolicy: .bufferingNewest(1))
    let nodes = Informer(.nodes, client: client, fieldSelector: FieldSelector.text(name: nodeName), log: logger)
    nodes.addHandler { change in
      // Keep serving if the Node is deleted, because its pods still query the same address.
      if let block = CIDR.assigned(to: change.object), block.size > 2 { sink.yield(block[1]) }
    }
    logger.info("waiting for the pod CIDR of node {node}", metadata: ["node": "\(nodeName)"])
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await nodes.run() }
      await run(addresses, port: port, isServing: isServing)
    }
  }

  private func run(_ addresses: AsyncStream<IPAddress>, port: Int, isServing: @escaping @Sendable () -> Void) async {
    await withTaskGroup(of: Void.self) { group in
      let without = "endpoints are fetched on demand for DNS queries"
      group.addTask { [client, slices, logger] in
        if await client.waitUntilAllowed(toList: .endpointSlices, without: without, log: logger) { await slices.run() }
      }
      group.addTask { [client, server, nodeName, logger] in
        let events: EventRecorder = EventRecorder(client: client, component: "cluster-dns", host: nodeName, log: logger)
        await UpstreamReporter(forwarder: server.forwarder, node: nodeName, events: events).run()
      }
      await services.waitUntilSynced()
      if await client.isAllowed(toList: .endpointSlices) { await slices.waitUntilSynced() }
      var current: (gateway: IPAddress, task: Task<Void, Never>)?
      for await gateway in addresses where gateway != current?.gateway && !Task.isCancelled {
        current?.task.cancel()
        let task = Task { [server, logger] in
          await server.run(address: "\(gateway)", port: port) {
            logger.info("serving DNS on {address}:{port}", metadata: ["address": "\(gateway)", "port": "\(port)"])
            isServing()
          }
        }
        current = (gateway, task)
      }
      current?.task.cancel()
      await current?.task.value
    }
  }
}
