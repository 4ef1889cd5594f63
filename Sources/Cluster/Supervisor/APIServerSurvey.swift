import KubeAPI
import KubeClient
import Machines
import Primitives

/// Writes the other machines' API servers into the ``ServerFile``: the endpoints of the Service `kubernetes`.
struct APIServerSurvey: Sendable {
  let api: APIClient
  let shape: ClusterShape

  func start(every interval: Duration) -> Task<Void, any Error> {
    Task {
      while true {
        await note()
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
