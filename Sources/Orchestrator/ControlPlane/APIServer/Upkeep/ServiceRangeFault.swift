import KubeAPI
import Primitives

/// An address, a port or the default ServiceCIDR that contradicts a server's flags or another Service. Pure.
///
/// No write can cause one, but changed flags and restored data can. The reasons are those of kube-apiserver's events.
struct ServiceRangeFault: Sendable {
  enum Limits {
    /// A changed flag can put every Service out of range, and a few events show that as well as thousands.
    static let reported: Int = 100
  }

  let subject: AnyObjectView
  let reason: String
  let message: String

  /// - Parameters:
  ///   - blocks: the ServiceCIDRs.
  ///   - ranges: the server's own.
  static func all(
    in services: some Sequence<Value>, blocks: [Value], ranges: [CIDR], ports: ClosedRange<Int64>
  ) -> [ServiceRangeFault] {
    var faults: [ServiceRangeFault] = []
    func note(_ object: Value, _ reason: String, _ message: String) {
      guard faults.count < Limits.reported else { return }
      faults.append(ServiceRangeFault(subject: AnyObjectView(object), reason: reason, message: message))
    }
    func pools(of block: Value) -> [CIDR] { block["spec"]["cidrs"].strings.compactMap { CIDR(pool: $0) } }
    for block in blocks where AnyObjectView(block).name == "kubernetes" && pools(of: block) != ranges {
      let own: String = ranges.map(\.description).joined(separator: ",")
      note(block, "KubernetesDefaultServiceCIDRInconsistent", "an API server was started with another range, \(own)")
    }
    let known: [CIDR] = ranges + blocks.flatMap(pools)
    var holders: [String: String] = [:]
    for object in services {
      let service: ServiceView = ServiceView(object)
      func check(_ claim: String, _ prefix: String, isInRange: Bool) {
        if !isInRange { note(object, prefix + "OutOfRange", "\(claim) is out of range: recreate the Service") }
        guard let other: String = holders.updateValue("\(service.namespace)/\(service.name)", forKey: claim) else {
          return
        }
        note(object, prefix + "AlreadyAllocated", "the Service \(other) also has \(claim): recreate one of them")
      }
      for address in service.addresses {
        check("cluster IP \(address)", "ClusterIP", isInRange: known.contains { $0.isAssignable(address) })
      }
      for port in service.nodePorts {
        check("node port \(port)", "Port", isInRange: ports.contains(port))
      }
    }
    return faults
  }

  /// The event's name is the same at every server, so that only the first one creates it.
  func event(from server: String, now: Timestamp) -> Value {
    var involved: Value = ["kind": subject.object["kind"], "apiVersion": subject.object["apiVersion"]]
    for key in ["namespace", "name", "uid"] { involved[key] = subject.object["metadata"][key] }
    let namespace: String = subject.namespace.isEmpty ? "default" : subject.namespace
    return [
      "kind": "Event", "apiVersion": "v1",
      "metadata": ["name": Value("\(subject.name).\(reason.lowercased())"), "namespace": Value(namespace)],
      "involvedObject": involved, "type": "Warning", "reason": Value(reason), "message": Value(message),
      "action": "Check", "eventTime": Value(now.microDescription), "reportingComponent": "martlet-apiserver",
      "reportingInstance": Value(server),
    ]
  }
}
