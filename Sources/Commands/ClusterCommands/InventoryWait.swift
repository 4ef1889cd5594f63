import ClusterPlan
import HTTP1Client
import KubeAPI
import KubeClient
import LocalVolumeRules
import Machines

/// Waits until the Nodes no longer list volumes that were erased on this machine.
///
/// `martlet undelete` believes each Node's `VolumeInventory`, and a node's agent notices an erasure only seconds later.
enum InventoryWait {
  /// An agent looks at its trash every two seconds. The rest of this time is for a busy machine.
  private static let timeout: Duration = .seconds(15)

  /// - Parameter directory: the machine's data directory.
  /// - Returns: false if the API can't be reached, or if a Node still lists one of the volumes after the timeout.
  static func confirmsErasure(of volumes: [String], in directory: String) async -> Bool {
    guard let client: APIClient = client(in: directory) else { return false }
    let isConfirmed: Bool? = try? await within(timeout) { () async throws -> Bool in
      while try await client.list(.nodes)["items"].elements.contains(where: { lists(NodeView($0), anyOf: volumes) }) {
        try await Task.sleep(for: .milliseconds(500))
      }
      return true
    }
    return isConfirmed == true
  }

  static func lists(_ node: NodeView, anyOf volumes: [String]) -> Bool {
    volumes.contains {
      VolumeInventory.hasDirectory(of: VolumeView(["metadata": ["name": Value($0)]]), on: node) == true
    }
  }

  /// A worker has only its node's credentials, and the API server in that kubeconfig may have left the cluster.
  private static func client(in directory: String) -> APIClient? {
    let folder: String = (try? MachineState(directory: directory))?.firstNode?.folder ?? ""
    guard
      var kubeconfig: Kubeconfig = (try? Kubeconfig(path: directory + "/kubeconfig"))
        ?? (try? Kubeconfig(path: "\(directory)/\(folder)/node.kubeconfig"))
    else { return nil }
    kubeconfig.servers += ServerFile(directory: directory).servers.filter { !kubeconfig.servers.contains($0) }
    return try? APIClient(kubeconfig, userAgent: "martlet-trash")
  }
}
