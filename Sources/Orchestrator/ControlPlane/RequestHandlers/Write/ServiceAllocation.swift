import CommonKinds
import EtcdTransport
import KubeAPI
import KubeSchema
import Primitives

/// Gives Services their cluster addresses and node ports.
///
/// ## The problem
/// Two Services must never have the same address or node port, though several API servers write at once
/// and any of them may die at any moment.
///
/// ## The design
/// Each address and port in use is a key of its own. A Service and its keys are written, and deleted, in
/// one transaction of the store, so a key exists exactly as long as its Service has the address: nothing can
/// leak (`ServiceClaimRepair` is for Services that kube-apiserver wrote).
/// A free one is guessed; if the store says that it is taken, the
/// keys are read and one that isn't there is chosen.
///
/// An address's key is an IPAddress of the API; whoever writes down one of his own keeps Services from having it.
///
/// The lower part of the addresses and ports is left to those who ask for a particular one, as Kubernetes does it.
/// Source: Kubernetes, "Service ClusterIP allocation", "NodePort".
package struct ServiceAllocation: Sendable {
  enum Limits {
    /// Guesses before the free ones are looked for in order.
    static let guesses = 64
  }

  /// What API servers are started with: one for each family, the primary first. ServiceCIDRs add more.
  let ranges: [CIDR]
  let ports: ClosedRange<Int64>
  /// The keys of the ports that a Service gets only by asking for them, because the nodes may not serve them.
  private let reservedKeys: [String]

  package init(ranges: [CIDR], ports: ClosedRange<Int64>, reservedPorts: Set<Int64> = []) {
    self.ranges = ranges
    self.ports = ports
    reservedKeys = reservedPorts.map { Self.portPrefix + "\($0)" }
  }

  package static let addressPrefix = "/registry/ipaddresses/"
  package static let rangePrefix: String = "/registry/servicecidrs/"
  package static let portPrefix = "/registry/ranges/servicenodeports/"

  static func concerns(_ resource: ResourceDefinition) -> Bool {
    resource.groupResource == GroupResource(group: "", resource: "services")
  }

  /// The keys that a Service holds.
  package static func keys(of service: Value) -> [String] {
    let view = ServiceView(service)
    return view.addresses.map(key) + view.nodePorts.map { portPrefix + "\($0)" }
  }

  /// All spellings of an IPv6 address have one key.
  private static func key(ofAddress text: String) -> String { addressPrefix + (IPAddress(text)?.description ?? text) }

  /// What goes with the deletion of a Service.
  static func releases(of service: Value) -> [StoreSwap.Companion] {
    keys(of: service).map { .release(key: Array($0.utf8)) }
  }

  /// What goes with a write of `service` in the place of `old` (null for none).
  static func companions(of service: Value, from old: Value) -> [StoreSwap.Companion] {
    let before = keys(of: old)
    let after = keys(of: service)
    let view = ServiceView(service)
    let kept: Set<String> = Set(before).intersection(after)
    return after.filter { !kept.contains($0) }.map {
      .claim(key: Array($0.utf8), value: claim($0, of: view).json)
    } + before.filter { !kept.contains($0) }.map { .release(key: Array($0.utf8)) }
  }

  /// What is stored at a key that a Service holds. Node ports have no kind of their own in the API.
  package static func claim(_ key: String, of service: ServiceView) -> Value {
    let spec: Value = [
      "parentRef": [
        "resource": "services", "namespace": Value(service.namespace), "name": Value(service.name),
      ]
    ]
    guard key.hasPrefix(addressPrefix) else { return ["spec": spec] }
    let address = String(key.dropFirst(addressPrefix.count))
    let metadata = service.object["metadata"]
    // The address makes the Service's own identity another one, which no other object has either.
    // A Service's two addresses may end alike.
    let low = UInt32(truncatingIfNeeded: IPAddress(address)?.number ?? 0)
    let number = String(address.contains(":") ? ~low : low, radix: 16)
    let zeros = String(repeating: "0", count: 8 - number.count)
    let uid = "\(zeros)\(number)\((metadata["uid"].string ?? "").dropFirst(8))"
    let family: Value = address.contains(":") ? "IPv6" : "IPv4"
    return [
      "kind": "IPAddress", "apiVersion": "networking.k8s.io/v1",
      "metadata": [
        "name": Value(address), "uid": Value(uid), "creationTimestamp": metadata["creationTimestamp"],
        "labels": [
          "ipaddress.kubernetes.io/ip-family": family,
          "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io",
        ],
      ],
      "spec": spec,
    ]
  }

  // MARK: Assigning

  /// The keys that were asked for by name, and what to say where one of them is taken.
  typealias RequestedKeys = [String: FieldError]

  /// Fills in the addresses and ports that a Service needs and doesn't have.
  ///
  /// - Parameters:
  ///   - old: the Service as it is stored; null for a new one.
  ///   - blocks: the cluster's ServiceCIDRs.
  ///   - taken: keys that are known to be in use.
  /// - Returns: what the writer itself has chosen.
  /// - Throws: 422 for a wish out of range, 500 where nothing is free.
  func assign(
    _ service: inout Value, from old: Value, blocks: [Value] = [], taken: Set<String>,
    random: inout RandomSource
  ) throws(StatusError) -> RequestedKeys {
    let before = Set(Self.keys(of: old))
    var requested: RequestedKeys = [:]
    var errors: [FieldError] = []
    if ServiceView(service).needsAddress {
      errors += ServiceFamilies.complete(&service["spec"], from: old["spec"], ranges: ranges)
      if errors.isEmpty { try setAddresses(&service, blocks, before, taken, &requested, &errors, &random) }
    }
    if case let view = ServiceView(service), view.needsNodePorts || view.needsHealthPort || !view.nodePorts.isEmpty {
      try setPorts(&service, before, taken, &requested, &errors, &random)
    }
    guard errors.isEmpty else {
      throw .invalid(
        GroupVersionKind(group: "", version: "v1", kind: "Service"),
        name: ServiceView(service).name, errors)
    }
    return requested
  }

  /// The ranges to allocate from, in order. A ServiceCIDR that is deleted or not ready gives no addresses. But the
  /// server's own range only moves to the end, so that deleting the default ServiceCIDR can't block all new Services.
  func pools(with blocks: [Value]) -> [CIDR] {
    var (ready, closed): ([CIDR], [CIDR]) = ([], [])
    for block in blocks.map(AnyObjectView.init) {
      let pools: [CIDR] = block.object["spec"]["cidrs"].strings.compactMap { CIDR(pool: $0) }
      let isReady: Bool = !block.isBeingDeleted && block.condition("Ready")?["status"] ?? "True" == "True"
      if isReady { ready += pools } else { closed += pools }
    }
    let retired: [CIDR] = ranges.filter { closed.contains($0) && !ready.contains($0) }
    return ranges.filter { !retired.contains($0) } + ready.filter { !ranges.contains($0) } + retired
  }

  /// One address for each of the Service's families.
  private func setAddresses(
    _ service: inout Value, _ blocks: [Value], _ before: Set<String>, _ taken: Set<String>,
    _ requested: inout RequestedKeys, _ errors: inout [FieldError], _ random: inout RandomSource
  ) throws(StatusError) {
    guard service["spec"]["clusterIP"] != "None" else { return }
    let path = FieldPath("spec").child("clusterIPs")
    var addresses = service["spec"]["clusterIPs"].elements
    for (index, family) in service["spec"]["ipFamilies"].elements.enumerated() {
      let pools = pools(with: blocks).filter { $0.isV6 == (family == "IPv6") }
      guard let wish = service["spec"]["clusterIPs"][index].string else {
        guard let address = freeAddress(in: pools, taken, &random) else {
          let name: String = quoted(ServiceView(service).name)
          throw .internalError("failed to allocate a serviceIP for Service \(name): range is full")
        }
        addresses.append(Value(address))
        continue
      }
      let key = Self.key(ofAddress: wish)
      // Validation refuses an address that replaces another.
      guard !before.contains(key), index >= before.count(where: { $0.hasPrefix(Self.addressPrefix) }) else { continue }
      let value = service["spec"]["clusterIPs"]
      if let range = pools.first, !pools.contains(where: { $0.isAssignable(wish) }) {
        errors.append(
          .invalid(
            path, value,
            "failed to allocate IP \(wish): the provided IP (\(wish)) is not in the valid range. "
              + "The range of valid IPs is \(range)"))
      }
      requested[key] = .invalid(
        path, value, "failed to allocate IP \(wish): provided IP is already allocated")
    }
    service["spec"]["clusterIP"] = addresses.first ?? .null
    service["spec"]["clusterIPs"] = .array(addresses)
  }

  private func freeAddress(in pools: [CIDR], _ taken: Set<String>, _ random: inout RandomSource) -> String? {
    for block in pools {
      let count: UInt64 = block.assignableCount
      let band: UInt64 = Self.staticBand(of: count, part: 16, most: 256)
      let key: String? = choose(among: count, sparing: band, taken, &random) {
        Self.addressPrefix + block.assignableAddress($0)
      }
      if let key { return String(key.dropFirst(Self.addressPrefix.count)) }
    }
    return nil
  }

  /// The size of a range's lower part, by Kubernetes' rule. Manifests name addresses and ports from there.
  private static func staticBand(of count: UInt64, part: UInt64, most: UInt64) -> UInt64 {
    count <= 16 ? 0 : min(max(16, count / part), most)
  }

  private func setPorts(
    _ service: inout Value, _ before: Set<String>, _ taken: Set<String>, _ requested: inout RequestedKeys,
    _ errors: inout [FieldError], _ random: inout RandomSource
  ) throws(StatusError) {
    func wish(_ number: Int64, _ path: FieldPath) {
      let key = Self.portPrefix + "\(number)"
      if before.contains(key) { return }
      if !ports.contains(number) {
        errors.append(
          .invalid(
            path, .integer(number),
            "provided port is not in the valid range. The range of valid ports is "
              + "\(ports.lowerBound)-\(ports.upperBound)"))
      }
      requested[key] = .invalid(path, .integer(number), "provided port is already allocated")
    }
    var used: Set<String> = taken.union(reservedKeys + ServiceView(service).nodePorts.map { Self.portPrefix + "\($0)" })
    func free() throws(StatusError) -> Int64 {
      let count: UInt64 = UInt64(ports.count)
      let band: UInt64 = Self.staticBand(of: count, part: 32, most: 128)
      let first: UInt64 = UInt64(ports.lowerBound)
      guard
        let key = choose(among: count, sparing: band, used, &random, { Self.portPrefix + "\(first + $0)" }),
        let number = Int64(key.dropFirst(Self.portPrefix.count))
      else { throw .internalError("failed to allocate a nodePort: range is full") }
      used.insert(key)
      return number
    }
    let path = FieldPath("spec").child("ports")
    let needsPorts = ServiceView(service).needsNodePorts
    // First what is asked for, so that no choice of ours takes it.
    for (index, port) in service["spec"]["ports"].elements.enumerated() {
      if let number = port["nodePort"].integer, number != 0 {
        wish(number, path.index(index).child("nodePort"))
      }
    }
    if let number = service["spec"]["healthCheckNodePort"].integer, number != 0 {
      wish(number, FieldPath("spec").child("healthCheckNodePort"))
    }
    var entries: [Value] = service["spec"]["ports"].elements
    // The same port of another protocol may share the number.
    var assigned: [Int64?: Value] = [:]
    for port in entries.reversed() where port["nodePort"].integer ?? 0 != 0 { assigned[port["port"].integer] = port }
    for (index, port) in entries.enumerated() where needsPorts && port["nodePort"].integer ?? 0 == 0 {
      if let twin = assigned[port["port"].integer], twin["protocol"] != port["protocol"] {
        entries[index]["nodePort"] = twin["nodePort"]
      } else {
        entries[index]["nodePort"] = .integer(try free())
        assigned[port["port"].integer] = entries[index]
      }
    }
    if !entries.isEmpty { service["spec"]["ports"] = .array(entries) }
    if ServiceView(service).needsHealthPort,
      service["spec"]["healthCheckNodePort"].integer ?? 0 == 0
    {
      service["spec"]["healthCheckNodePort"] = .integer(try free())
    }
  }

  /// A free key among the first `count`; one of the first `band` only where all others are taken.
  private func choose(
    among count: UInt64, sparing band: UInt64, _ taken: Set<String>, _ random: inout RandomSource,
    _ key: (UInt64) -> String
  ) -> String? {
    if let found = choose(from: band..<count, taken, &random, key) { return found }
    return choose(from: 0..<band, taken, &random, key)
  }

  /// A key of the range that isn't taken: guessed, then looked for.
  private func choose(
    from range: Range<UInt64>, _ taken: Set<String>, _ random: inout RandomSource,
    _ key: (UInt64) -> String
  ) -> String? {
    guard !range.isEmpty else { return nil }
    for _ in 0..<Limits.guesses {
      let guess = key(range.lowerBound + random.below(UInt64(range.count)))
      if !taken.contains(guess) { return guess }
    }
    return range.lazy.map(key).first { !taken.contains($0) }
  }
}
