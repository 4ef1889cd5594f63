import KubeAPI
import KubeSchema

/// The admission plugins that look at a pod's node.
extension Admission {
  private static let topologyKeys: [String] = ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"]

  /// PodTopologyLabels: a pod can read where it runs through the downward API. Source: KEP-4742.
  ///
  /// - Parameter object: a Binding, or a pod that is created with its node.
  func addTopologyLabels(of node: String?, to object: inout Value, in version: KubernetesVersion) {
    guard version.has(.podTopologyLabelsAdmission), let node else { return }
    let labels: Value = nodeLabels(node)
    for key in Self.topologyKeys where labels.has(key) { object["metadata"]["labels"][key] = labels[key] }
  }

  /// PodResizeValidator and NodeDeclaredFeatureValidator: refuses a resize that the pod's kubelet would never carry out.
  func admitResize(_ pod: Value, from old: Value, of resource: ResourceDefinition) async throws(StatusError) {
    guard let name: String = pod["spec"]["nodeName"].string else { return }
    func refusal(_ why: String) -> StatusError { .forbidden(resource.groupResource, name: PodView(pod).name, why: why) }
    guard let node: Value = try await find("", "nodes", "", name) else {
      if resource.version.has(.podResizeAdmission) { throw refusal("node \(quoted(name)) not found") }
      return
    }
    var needed: [String] = []
    if pod["spec"]["resources"] != old["spec"]["resources"] { needed.append("InPlacePodLevelResourcesVerticalScaling") }
    let pairs = zip(PodView(pod).initContainers, PodView(old).initContainers)
    if pairs.contains(where: { $0["restartPolicy"] != "Always" && $0["resources"] != $1["resources"] }) {
      needed.append("InPlacePodVerticalScalingInitContainers")
    }
    let declared: [String] = node["status"]["declaredFeatures"].strings
    let missing: String = needed.filter { !declared.contains($0) }.joined(separator: ", ")
    if resource.version.has(.nodeDeclaredFeatures), !missing.isEmpty {
      throw refusal("pod update requires features \(missing) which are not available on node \(quoted(name))")
    }
    if resource.version.has(.podResizeAdmission), let (cause, why) = Self.obstacle(to: PodView(pod), on: NodeView(node))
    {
      var error: StatusError = refusal(why)
      // The cause shows autoscalers that the pod has to move.
      error.details?.causes = [StatusError.Cause(reason: cause, message: why)]
      throw error
    }
  }

  private static func obstacle(to pod: PodView, on node: NodeView) -> (cause: String, why: String)? {
    if let system: String = node.object["metadata"]["labels"]["kubernetes.io/os"].string, system != "linux" {
      return (
        "UnsupportedPlatform",
        "pod resize is only supported on linux nodes, node \(quoted(node.name)) is \(quoted(system))"
      )
    }
    let shortages: [String] = ["cpu", "memory"].compactMap { name in
      let most: Quantity = node.allocatable[name]
      guard pod.requests[name] > most else { return nil }
      let amounts: [Int64] = [pod.requests[name], most].map { name == "cpu" ? $0.milliValue : $0.value }
      return "\(name), requested: \(amounts[0]), allocatable: \(amounts[1])"
    }
    if shortages.isEmpty { return nil }
    return ("NodeCapacity", "node didn't have enough allocatable resources: " + shortages.joined(separator: "; "))
  }
}
