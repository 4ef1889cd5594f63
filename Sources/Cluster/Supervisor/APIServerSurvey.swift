import ClusterPlan
import ClusterSettings
import KubeAPI
import KubeClient
import Machines
import Primitives

/// Writes the other machines' API servers into the ``ServerFile``: the endpoints of the Service `kubernetes`.
struct APIServerSurvey: Sendable {
  /// The cluster's settings are read less often, since that is a linearizable read.
  private static let roundsPerSetting: Int = 5

  let api: APIClient
  let shape: ClusterShape

  /// - Parameter published: gets the cluster's network, on a control-plane machine.
  func start(every interval: Duration, published: @escaping @Sendable (ClusterNetwork) -> Void) -> Task<Void, any Error>
  {
    Task {
      var isNamed: Bool = false
      for round in 0... {
        await note()
        if !isNamed { isNamed = await FounderName.publish(of: shape.directory, by: api) }
        if round % Self.roundsPerSetting == 0, !shape.isWorker,
          let network = try? await NetworkSetting().read(from: PublicSettings(api))
        {
          published(network)
        }
        try await Task.sleep(for: interval)
      }
    }
  }

  func note() async {
    guard
      let slice = try? await api.get(.endpointSlices, namespace: "default", name: "kubernetes", resourceVersion: "0"),
      let port = slice["ports"][0]["port"].int
    else { return }
    let own = shape.isWorker ? [] : (MachineNetwork.addresses + shape.options.externalAddresses).map(\.description)
    let others = slice["endpoints"].elements.flatMap { $0["addresses"].strings }.filter { !own.contains($0) }
    // On a single machine, the only endpoint may be its own former address. Don't record that as another machine.
    guard shape.isWorker || shape.options.foreignStore != nil || slice["endpoints"].elements.count > 1 else { return }
    try? shape.serverFile.add(others.map { Kubeconfig.Server(host: $0, port: Int(port)) })
  }
}
