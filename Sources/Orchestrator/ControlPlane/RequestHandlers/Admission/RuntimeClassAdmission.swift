import KubeAPI
import KubeKinds
import KubeSchema

/// The admission plugin RuntimeClass. Source: Kubernetes, "Runtime Class" and "Pod Overhead".
extension Admission {
  /// Gives a new pod the overhead, the node selector and the tolerations of its class.
  func applyRuntimeClass(_ pod: inout Value, _ resource: ResourceDefinition) async throws(StatusError) {
    if pod["spec"]["runtimeClassName"].isNull, pod["spec"]["overhead"].isNull { return }
    let found: Value = try await runtimeClass(of: pod, resource)
    if let why: String = RuntimeClassView(found).complete(&pod) { throw Self.refusal(of: pod, resource, why) }
    // A default toleration's time limit would evict a pod whose class tolerates the same taint for longer.
    for wider in found["scheduling"]["tolerations"].elements where PodView(pod).tolerations.contains(wider) {
      pod["spec"]["tolerations"] = .array(PodView(pod).tolerations.filter { $0 == wider || !Self.covers(wider, $0) })
    }
  }

  /// Refuses a pod whose overhead isn't that of its class. Quotas and the scheduler rely on the overhead.
  func validateOverhead(of pod: Value, _ resource: ResourceDefinition) async throws(StatusError) {
    let wanted: Value = try await runtimeClass(of: pod, resource)["overhead"]["podFixed"]
    let given: Value = pod["spec"]["overhead"].isNull && !wanted.isNull ? [:] : pod["spec"]["overhead"]
    if let why: String = RuntimeClassView.refusal(ofOverhead: given, wanted: wanted) {
      throw Self.refusal(of: pod, resource, why)
    }
  }

  /// - Returns: null for a pod that names no class.
  private func runtimeClass(of pod: Value, _ resource: ResourceDefinition) async throws(StatusError) -> Value {
    guard let name: String = pod["spec"]["runtimeClassName"].string, !name.isEmpty else { return .null }
    if let found = try await find("node.k8s.io", "runtimeclasses", "", name) { return found }
    throw Self.refusal(of: pod, resource, "pod rejected: RuntimeClass \(quoted(name)) not found")
  }

  /// Whether one toleration matches every taint that another one matches, for at least as long.
  private static func covers(_ wider: Value, _ other: Value) -> Bool {
    Taint.isTolerated(other, by: wider) && (wider["operator"] == "Exists" || other["operator"] == "Equal")
      && (wider["tolerationSeconds"].integer ?? .max) >= (other["tolerationSeconds"].integer ?? .max)
  }

  private static func refusal(of pod: Value, _ resource: ResourceDefinition, _ why: String) -> StatusError {
    .forbidden(resource.groupResource, name: nameForRefusals(of: pod), why: why)
  }
}
