import ClusterPlan
import ClusterSettings
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Machines
import Primitives

/// Writes the other machines' API servers into the ``ServerFile``: the endpoints of the Service `kubernetes`.
struct APIServerSurvey: Sendable {
  /// The cluster's settings are read less often, since that is a linearizable read.
  private static let intervalsPerSetting: Int = 5

  let api: APIClient
  let shape: ClusterShape
  var refusals: RemovalWatch.Refusals?

  /// The endpoints are read when a watch reports a change, and every `interval` while there is no watch. The watch's
  /// own copy is not used, since it may be of a server that this machine has left.
  ///
  /// - Parameter published: gets the cluster's network, on a control-plane machine.
  func start(every interval: Duration, published: @escaping @Sendable (ClusterNetwork) -> Void) -> Task<Void, any Error>
  {
    Task {
      let changed: WakeSignal = WakeSignal()
      let informer: Informer = Informer(
        .endpointSlices, client: api, namespace: "default", fieldSelector: "metadata.name=kubernetes",
        log: Logger(label: "survey") { _ in SwiftLogNoOpLogHandler() })
      informer.addHandler { _ in changed.raise() }
      let watch: Task<Void, Never> = Task { await informer.run() }
      defer { watch.cancel() }
      var (isNamed, isCurrent): (Bool, Bool) = (false, false)
      var settingsDue: MonotonicTime = .now
      while true {
        let readsSettings: Bool = .now >= settingsDue
        if readsSettings { settingsDue = .now + interval * Self.intervalsPerSetting - interval / 2 }
        // A shared cluster's file also changes without the endpoints, so it is compared with them now and then.
        if !isCurrent || readsSettings && !shape.serverFile.servers.isEmpty { isCurrent = await note() }
        if !isNamed { isNamed = await FounderName.publish(of: shape.directory, by: api) }
        if readsSettings, !shape.isWorker,
          let network = try? await NetworkSetting().read(from: PublicSettings(api))
        {
          published(network)
        }
        if try await changed.wait(during: { try await Task.tick(every: interval) }) || !informer.isWatching {
          isCurrent = false
        }
      }
    }
  }

  /// - Returns: false if the endpoints couldn't be read or written.
  @discardableResult
  func note() async -> Bool {
    let slice: Value
    do {
      slice = try await api.get(.endpointSlices, namespace: "default", name: "kubernetes", resourceVersion: "0")
    } catch {
      refusals?.note(error)
      return false
    }
    guard let port = slice["ports"][0]["port"].int else { return false }
    let own = shape.isWorker ? [] : (MachineNetwork.addresses + shape.options.externalAddresses).map(\.description)
    let others = slice["endpoints"].elements.flatMap { $0["addresses"].strings }.filter { !own.contains($0) }
    // On a single machine, the only endpoint may be its own former address. Don't record that as another machine.
    guard shape.isWorker || shape.options.foreignStore != nil || slice["endpoints"].elements.count > 1 else {
      return true
    }
    return (try? shape.serverFile.add(others.map { Kubeconfig.Server(host: $0, port: Int(port)) })) != nil
  }
}
