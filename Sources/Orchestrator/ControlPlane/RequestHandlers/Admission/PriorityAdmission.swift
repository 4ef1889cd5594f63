import KubeAPI
import KubeSchema

/// How much pods matter. Source: Kubernetes, "Pod Priority and Preemption".
extension Admission {
  static let priorityClassResource = GroupResource(group: "scheduling.k8s.io", resource: "priorityclasses")

  package static let systemPriorities: [String: Int64] = [
    "system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000,
  ]

  /// The class of pods that name none. Should two requests at a time have made one each, the lower one is it.
  private var defaultPriorityClass: Value? {
    priorityClasses().filter { $0["globalDefault"] == true }
      .min { ($0["value"].integer ?? 0) < ($1["value"].integer ?? 0) }
  }

  /// Writes into a new pod what its priority class says, or the default one.
  func setPriority(_ pod: inout Value, _ resource: ResourceDefinition) async throws(StatusError) {
    var name = pod["spec"]["priorityClassName"].string ?? ""
    var found: Value = .null
    if name.isEmpty {
      found = defaultPriorityClass ?? .null
      name = AnyObjectView(found).name
    } else if let system = Self.systemPriorities[name] {
      found = ["value": Value(system)]
    } else {
      guard let known = try await find("scheduling.k8s.io", "priorityclasses", "", name) else {
        throw .forbidden(
          resource.groupResource, name: Self.nameForRefusals(of: pod),
          why: "no PriorityClass with name \(name) was found")
      }
      found = known
    }
    let priority = found["value"].integer ?? 0
    let policy = found["preemptionPolicy"].string ?? "PreemptLowerPriority"
    let end = "from the given PriorityClass name"
    if let given = pod["spec"]["priority"].integer, given != priority {
      throw .forbidden(
        resource.groupResource, name: Self.nameForRefusals(of: pod),
        why: "the integer value of priority (\(given)) must not be provided in pod spec; "
          + "priority admission controller computed \(priority) \(end)")
    }
    if let given = pod["spec"]["preemptionPolicy"].string, given != policy {
      throw .forbidden(
        resource.groupResource, name: Self.nameForRefusals(of: pod),
        why: "the string value of PreemptionPolicy (\(given)) must not be provided in pod spec; "
          + "priority admission controller computed \(policy) \(end)")
    }
    if !name.isEmpty { pod["spec"]["priorityClassName"] = Value(name) }
    pod["spec"]["priority"] = .integer(priority)
    pod["spec"]["preemptionPolicy"] = Value(policy)
  }

  /// Refuses a second default.
  func admitPriorityClass(
    _ object: Value, isNew: Bool, of resource: ResourceDefinition
  ) throws(StatusError) {
    guard resource.groupResource == Self.priorityClassResource, object["globalDefault"] == true,
      let known = defaultPriorityClass.map(AnyObjectView.init)
    else { return }
    let name = AnyObjectView(object).name
    if !isNew, known.name == name { return }
    throw .forbidden(
      resource.groupResource, name: name,
      why: "PriorityClass \(known.name) is already marked as default. Only one default can exist")
  }
}
