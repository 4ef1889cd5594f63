import HTTPServer
import KubeAPI

/// Keeps work away from machines whose build is older than the cluster's version: they would ignore its new fields.
///
/// Released builds know nothing of versions, so the server has to do this. A real kubelet may be older, as in Kubernetes.
package enum OlderBuild {
  static let taintKey: String = "martlet.io/older-build"

  /// - Parameter newest: what a build has reported, such as `1.36` or `v1.36.0`; nil for nothing.
  package static func lacks(_ version: KubernetesVersion, newest: String?) -> Bool {
    (newest.flatMap(KubernetesVersion.init(nearest:)) ?? .oldest) < version
  }

  /// An agent reports its newest version in a field that every build overwrites, so it is right after a rollback too.
  package static func lacks(_ version: KubernetesVersion, _ node: NodeView) -> Bool {
    node.hasMartletAgent == true && lacks(version, newest: node.object["status"]["nodeInfo"]["kubeProxyVersion"].string)
  }

  /// Adds or removes the taint whenever a Node is written. Running pods stay.
  static func updateTaint(of node: inout Value, in version: KubernetesVersion) {
    let taints: [Value] = node["spec"]["taints"].elements
    let isOlder: Bool = lacks(version, NodeView(node))
    guard isOlder != taints.contains(where: { $0["key"].string == taintKey }) else { return }
    let others: [Value] = taints.filter { $0["key"].string != taintKey }
    node["spec"]["taints"] = others.isEmpty ? .null : .array(others)
    if isOlder { node["spec"]["taints"].append(["key": Value(taintKey), "effect": "NoSchedule"]) }
  }

  /// Refuses `martlet up --join` before it changes anything. Released builds print the message of a 400, but not of a 403.
  static func checkJoin(_ request: HTTPRequest, to version: KubernetesVersion) throws(StatusError) {
    let agent: [String] = (request.fields["User-Agent"] ?? "").split(separator: "/").map(String.init)
    guard agent.first == "martlet-join", lacks(version, newest: agent.dropFirst().first) else { return }
    throw .badRequest(
      "the cluster serves Kubernetes \(version), which this machine's build lacks: install a newer build")
  }
}
