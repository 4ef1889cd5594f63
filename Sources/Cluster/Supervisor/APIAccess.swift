import KubeAPI
import KubeClient
import Logging
import Machines
import Primitives

/// The supervisor's own clients of the API.
final class APIAccess {
  private let shape: ClusterShape
  private let began: Timestamp = .now
  private var own: APIClient?
  /// Keeps `own` up to date.
  private var follower: Task<Void, Never>?

  init(_ shape: ClusterShape) { self.shape = shape }

  deinit { follower?.cancel() }

  /// A client with the machine's own rights. Its kubeconfig exists once the API servers are ready.
  func client() throws -> APIClient {
    do {
      let client = try own ?? make(shape.isWorker ? shape.nodes.first.map(shape.kubeconfig(of:)) : shape.kubeconfig)
      own = client
      return client
    } catch { throw StartFailure(cause: error) }
  }

  func make(_ path: String?, ports: [Int]? = nil) throws -> APIClient {
    var kubeconfig = try Kubeconfig(path: path ?? "")
    let local = (ports ?? shape.apiPorts).map { Kubeconfig.Server(host: "127.0.0.1", port: $0) }
    let servers = local.isEmpty ? shape.serverFile.servers : local
    if !servers.isEmpty { kubeconfig.servers = servers }
    let client = try APIClient(kubeconfig, userAgent: "martlet-up")
    if ports == nil, let path {
      // Keep the client up to date: a node's certificate gets renewed, and a worker depends on the other machines' API
      // servers.
      let (file, known) = (shape.serverFile, kubeconfig)
      let log = Logger(label: "up") { _ in SwiftLogNoOpLogHandler() }
      follower = Task { await file.follow(client, kubeconfig: path, known: known, first: local, log: log) }
    }
    return client
  }

  /// Whether a Lease was renewed since this start. It may still name a holder from before.
  func isRenewed(_ name: String, in namespace: String) async -> Bool {
    guard let lease = try? await client().get(.leases, namespace: namespace, name: name),
      let renewed = lease["spec"]["renewTime"].timestamp
    else { return false }
    return !lease["spec"]["holderIdentity"].isEmpty && renewed >= began
  }
}
