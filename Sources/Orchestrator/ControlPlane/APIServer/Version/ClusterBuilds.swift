import EtcdTransport
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import RequestHandlers

/// Decides whether all of a cluster's machines can serve a version. A machine that has not reported support is assumed
/// to lack it.
struct ClusterBuilds {
  /// What each running API server has reported with its lease (``report(of:)``), by its address.
  var servers: [String: Value]
  /// The store's members, as `StoreSurvey` reports them. Each stands for a control-plane machine, even one that is
  /// down. Empty for an external store.
  var members: [Value]
  var nodes: [NodeView]
  /// The custom resources that are served.
  var customResources: Set<GroupResource> = []

  /// The report stored in this server's lease. After a downgrade the older build overwrites the lease, so a report
  /// never outlives the build that wrote it.
  static func report(of configuration: KubeAPIServer.Configuration) -> Value {
    var report: Value = ["newestVersion": Value(KubernetesVersion.newest.description)]
    report["emulatedVersion"] = Value(configuration.emulatedVersion?.description)
    report["storeMember"] = Value(configuration.ownStoreMember)
    report["machine"] = Value(configuration.machineName)
    return report
  }

  /// One sentence for each machine or definition that is in the way.
  func obstacles(to version: KubernetesVersion) -> [String] {
    var obstacles: [String] = []
    for (address, report) in servers.sorted(by: { $0.key < $1.key }) {
      if OlderBuild.lacks(version, newest: report["newestVersion"].string) {
        obstacles.append("the API server \(address) runs an older build: upgrade it")
      } else if let emulated: String = report["emulatedVersion"].string, emulated != version.description {
        obstacles.append("the API server \(address) has --emulated-version=\(emulated): restart it without the flag")
      }
    }
    let reported: [String] = servers.values.compactMap { $0["storeMember"].string }
    for member in members {
      // Use the peer URLs: the cluster's first member advertises a loopback client URL until it restarts.
      let urls: [String] = member["peerURLs"].strings
      // The members of a cluster of one machine are on its loopback.
      let isLocal: Bool = urls.contains { StoreClient.Endpoint($0).flatMap { IPAddress($0.host) }?.isLoopback == true }
      if isLocal || urls.contains(where: reported.contains) { continue }
      obstacles.append(
        "the control-plane machine of the store member \(urls.first ?? "") is down or runs an "
          + "older build: start it, upgrade it, or take it out with 'martlet remove'")
    }
    for node in nodes {
      if node.hasMartletAgent == nil {
        obstacles.append("the node \(node.name) has never reported its build: start it, or delete it")
      } else if OlderBuild.lacks(version, node) {
        obstacles.append("the node \(node.name) runs an older build: upgrade it, or take it out with 'martlet remove'")
      }
    }
    let replaced: Set<GroupResource> = customResources.filter { Scheme.builtIn(at: version).resource($0) != nil }
    for resource in replaced.map(\.description).sorted() {
      obstacles.append("Kubernetes \(version) has \(resource) built in: save the CRD's objects, and delete the CRD")
    }
    return obstacles
  }
}
