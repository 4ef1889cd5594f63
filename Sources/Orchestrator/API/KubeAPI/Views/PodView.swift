/// Reads of a Pod that schedulers, controllers and agents make often. A view is a value around the
/// object; nothing is copied or cached.
public struct PodView: ObjectView {
  public let object: Value

  public init(_ object: Value) {
    self.object = object
  }

  public enum Phase: String, Sendable {
    case pending = "Pending"
    case running = "Running"
    case succeeded = "Succeeded"
    case failed = "Failed"
    case unknown = "Unknown"
  }

  /// Decides which pod the kernel kills first when memory runs out.
  public enum QoSClass: String, Sendable {
    case guaranteed = "Guaranteed"
    case burstable = "Burstable"
    case bestEffort = "BestEffort"
  }

  public var phase: Phase { object["status"]["phase"].string.flatMap(Phase.init) ?? .pending }
  /// Succeeded or failed: nothing of it runs any more.
  public var isFinished: Bool { phase == .succeeded || phase == .failed }
  /// The node that the pod is bound to; empty before.
  public var nodeName: String { object["spec"]["nodeName"].string ?? "" }
  public var schedulerName: String { object["spec"]["schedulerName"].string ?? "" }
  /// Waits for others to say that it may be scheduled.
  public var isGated: Bool { !object["spec"]["schedulingGates"].isEmpty }
  public var restartPolicy: String { object["spec"]["restartPolicy"].string ?? "Always" }
  public var containers: [Value] { object["spec"]["containers"].elements }
  public var initContainers: [Value] { object["spec"]["initContainers"].elements }
  public var tolerations: [Value] { object["spec"]["tolerations"].elements }
  public var nodeSelector: Value { object["spec"]["nodeSelector"] }
  public var priority: Int64 { object["spec"]["priority"].integer ?? 0 }
  public var isReady: Bool { condition("Ready")?["status"] == "True" }
  /// Seconds between asking the containers to end and killing them.
  public var gracePeriodSeconds: Int64 {
    object["metadata"]["deletionGracePeriodSeconds"].integer
      ?? object["spec"]["terminationGracePeriodSeconds"].integer ?? 30
  }

  /// Ready, and for at least `minReadySeconds`.
  public func isAvailable(minReadySeconds: Int64, now: Timestamp) -> Bool {
    guard let ready = condition("Ready"), ready["status"] == "True" else { return false }
    if minReadySeconds == 0 { return true }
    guard let since = ready["lastTransitionTime"].timestamp else { return false }
    return now.since(since) >= .seconds(minReadySeconds)
  }

  /// What the pod asks of its node, its overhead included.
  public var requests: ResourceAmounts { requests(isHeld: false) }

  /// What the pod may use at most of what its containers limit. One without a limit adds nothing.
  public var limits: ResourceAmounts { limits(isHeld: false) }

  /// What has to be kept for a pod: while it is resized, the larger of what it asks for and what it still has. What its
  /// node will never give it doesn't count.
  ///
  /// Source: Kubernetes, "Resize CPU and Memory Resources assigned to Containers".
  public var heldRequests: ResourceAmounts { requests(isHeld: true) }
  /// The limits that go with ``heldRequests``.
  public var heldLimits: ResourceAmounts { limits(isHeld: true) }

  /// What its containers request together, whatever the pod says for itself.
  public var containerRequests: ResourceAmounts { total(of: "requests", isHeld: false) }
  /// What its containers limit together. One without a limit adds nothing.
  public var containerLimits: ResourceAmounts { total(of: "limits", isHeld: false) }

  /// Whether a pod may request and limit a resource as a whole, in `spec.resources`.
  public static func isPodLevel(_ name: String) -> Bool {
    name == "cpu" || name == "memory" || name.hasPrefix("hugepages-")
  }

  /// The pod's own amounts take the place of its containers'.
  private func whole(_ part: String, isHeld: Bool) -> ResourceAmounts {
    var total = total(of: part, isHeld: isHeld)
    for member in object["spec"]["resources"][part].members where Self.isPodLevel(member.key) {
      guard let amount = member.value.quantity else { continue }
      let status: Value = isHeld ? object["status"] : .null
      let held: Quantity? = [status["resources"][part], part == "requests" ? status["allocatedResources"] : .null]
        .compactMap { $0[member.key].quantity }.max()
      let isRefused: Bool = condition("PodResizePending")?["reason"] == "Infeasible"
      total[member.key] = held.map { isRefused ? $0 : max($0, amount) } ?? amount
    }
    return total
  }

  private func requests(isHeld: Bool) -> ResourceAmounts {
    var total = whole("requests", isHeld: isHeld)
    total.add(ResourceAmounts(object["spec"]["overhead"]))
    return total
  }

  private func limits(isHeld: Bool) -> ResourceAmounts {
    var total = whole("limits", isHeld: isHeld)
    for (name, amount) in ResourceAmounts(object["spec"]["overhead"]).amounts where total.find(name) != nil {
      total[name] += amount
    }
    return total
  }

  /// The sum over containers that run side by side, or what an init container needs if that is more.
  ///
  /// Sidecars (init containers that restart always) run beside everything that comes after them.
  private func total(of part: String, isHeld: Bool) -> ResourceAmounts {
    let amounts: (Value) -> ResourceAmounts =
      isHeld ? heldAmounts(of: part) : { ResourceAmounts($0["resources"][part]) }
    var sidecars = ResourceAmounts()
    var peak = ResourceAmounts()
    for container in initContainers {
      let own = amounts(container)
      if container["restartPolicy"] == "Always" {
        sidecars.add(own)
        peak.raise(to: sidecars)
      } else {
        var sum = sidecars
        sum.add(own)
        peak.raise(to: sum)
      }
    }
    var total = sidecars
    for container in containers { total.add(amounts(container)) }
    total.raise(to: peak)
    return total
  }

  /// How to count a container by its specification and its status.
  private func heldAmounts(of part: String) -> (Value) -> ResourceAmounts {
    let status = object["status"]
    let statuses = (status["containerStatuses"].elements + status["initContainerStatuses"].elements)
      .filter { $0.has("resources") }
    let isRefused = !statuses.isEmpty && condition("PodResizePending")?["reason"] == "Infeasible"
    return { container in
      let wanted = ResourceAmounts(container["resources"][part])
      guard let status = statuses.first(where: { $0["name"] == container["name"] }) else { return wanted }
      var held = ResourceAmounts(status["resources"][part])
      if part == "requests" { held.raise(to: ResourceAmounts(status["allocatedResources"])) }
      if !isRefused { held.raise(to: wanted) }
      return held
    }
  }

  /// Guaranteed if every container limits CPU and memory and requests as much; best effort if none
  /// requests or limits anything. A pod with amounts of its own is judged by them alone.
  public var qosClass: QoSClass {
    var isGuaranteed = true
    var isBestEffort = true
    for container in object["spec"]["resources"].isEmpty ? containers + initContainers : [object["spec"]] {
      let resources = container["resources"]
      for name in ["cpu", "memory"] {
        let limit = resources["limits"][name].quantity ?? .zero
        let request = resources["requests"][name].quantity ?? limit
        if !limit.isZero || !request.isZero { isBestEffort = false }
        if limit.isZero || request != limit { isGuaranteed = false }
      }
    }
    return isBestEffort ? .bestEffort : isGuaranteed ? .guaranteed : .burstable
  }

  /// The host ports that the pod takes: protocol, address (empty for all) and number.
  public var hostPorts: [(protocol: String, address: String, port: Int64)] {
    (initContainers.filter { $0["restartPolicy"] == "Always" } + containers).flatMap { container in
      container["ports"].elements.compactMap { port in
        guard let number = port["hostPort"].integer, number > 0 else { return nil }
        return (port["protocol"].string ?? "TCP", port["hostIP"].string ?? "", number)
      }
    }
  }

  /// Whether the host ports of two pods keep them from running on one node.
  public static func isConflict(
    between ports: [(protocol: String, address: String, port: Int64)],
    and others: [(protocol: String, address: String, port: Int64)]
  ) -> Bool {
    func isAny(_ address: String) -> Bool { address.isEmpty || address == "0.0.0.0" }
    return ports.contains { port in
      others.contains { other in
        port.port == other.port && port.protocol == other.protocol
          && (port.address == other.address || isAny(port.address) || isAny(other.address))
      }
    }
  }

  public func containerStatus(_ name: String) -> Value? {
    object["status"]["containerStatuses"].elements.first { $0["name"].string == name }
  }

  /// Whether the pod bears a taint.
  public func tolerates(_ taint: Value) -> Bool {
    tolerations.contains { Taint.isTolerated(taint, by: $0) }
  }
}

/// Amounts of resources by name, in order of appearance.
public struct ResourceAmounts: Sendable, Equatable {
  public private(set) var amounts: [(name: String, amount: Quantity)] = []

  public init() {}

  /// Reads a map of quantities; what isn't one is left out.
  public init(_ map: Value) {
    for member in map.members {
      if let amount = member.value.quantity { self[member.key] = amount }
    }
  }

  /// Nil for what isn't there.
  public func find(_ name: String) -> Quantity? { amounts.first { $0.name == name }?.amount }

  /// Zero for what isn't there.
  public subscript(name: String) -> Quantity {
    get { find(name) ?? .zero }
    set {
      if let index = amounts.firstIndex(where: { $0.name == name }) {
        amounts[index].amount = newValue
      } else {
        amounts.append((name, newValue))
      }
    }
  }

  public mutating func add(_ other: ResourceAmounts) {
    for (name, amount) in other.amounts { self[name] += amount }
  }

  public mutating func subtract(_ other: ResourceAmounts) {
    for (name, amount) in other.amounts { self[name] -= amount }
  }

  /// Takes the greater of both for each resource.
  public mutating func raise(to other: ResourceAmounts) {
    for (name, amount) in other.amounts where amount > self[name] { self[name] = amount }
  }

  public static func == (a: ResourceAmounts, b: ResourceAmounts) -> Bool {
    let names = Set(a.amounts.map(\.name) + b.amounts.map(\.name))
    return names.allSatisfy { a[$0] == b[$0] }
  }

  /// As a map of canonical quantities.
  public var value: Value {
    .object(Value.Object(amounts.map { ($0.name, Value($0.amount)) }))
  }
}

public enum Taint {
  /// Whether one toleration bears one taint.
  public static func isTolerated(_ taint: Value, by toleration: Value) -> Bool {
    let effect = toleration["effect"].string ?? ""
    if !effect.isEmpty, effect != taint["effect"].string { return false }
    let key = toleration["key"].string ?? ""
    if !key.isEmpty, key != taint["key"].string { return false }
    switch toleration["operator"].string ?? "" {
    case "", "Equal":
      return (toleration["value"].string ?? "") == (taint["value"].string ?? "")
    case "Exists": return true
    default: return false
    }
  }
}
