import ClusterPlan
import KubeAPI
import KubeClient

/// Records which store member the first machine has. That member predates the machine's node and lacks its name, so
/// `martlet remove` couldn't find it once the Node is deleted.
public enum FounderName {
  private static let name: String = "martlet-founder"

  /// - Returns: false if that may be due later.
  public static func publish(of directory: String, by api: APIClient) async -> Bool {
    guard let state = try? MachineState(directory: directory) else { return false }
    guard state.workerOf == nil, state.store?.initialCluster == nil, let node = state.firstNode?.name else {
      return true
    }
    guard let id = state.store?.memberID else { return false }
    let map: Value = [
      "apiVersion": "v1", "kind": "ConfigMap", "metadata": ["name": Value(name)],
      "data": ["node": Value(node), "member": Value(String(id, radix: 16))],
    ]
    return (try? await api.apply(.configMaps, namespace: "kube-system", name: name, map, manager: "martlet-up")) != nil
  }

  static func read(by api: APIClient) async -> (node: String, member: UInt64)? {
    guard let data = try? await api.get(.configMaps, namespace: "kube-system", name: name)["data"],
      let node = data["node"].string, let member = data["member"].string.flatMap({ UInt64($0, radix: 16) })
    else { return nil }
    return (node, member)
  }
}
