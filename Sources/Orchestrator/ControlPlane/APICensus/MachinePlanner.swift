import HealthEvidence
import HostEnvironment
import IngressRules
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import NodeNetwork
import Primitives
import RequestHandlers

/// Decides what each machine tries. It parses only the objects that have changed, since every machine asks every 10 s.
package actor MachinePlanner {
  private enum Limits {
    /// Shorter than the time for which a check may fail, so that an outdated plan raises no alarm.
    static let reuse: Duration = .seconds(2)
    /// How many nodes each node tries: the next ready ones by name.
    static let peers: Int = 2
    /// A path works if one of so many pods answers.
    static let podsPerPeer: Int = 3
    static let balancerPorts: Int = 16
    static let endpointsPerNode: Int = 256
  }

  /// The entries of one resource's objects, in the order of their keys.
  private struct Parsed<Entry> {
    private(set) var items: [(object: StoredObject, entry: Entry)] = []

    /// - Returns: whether anything has changed.
    mutating func update(to objects: some Collection<StoredObject>, _ parse: (Value) -> Entry) -> Bool {
      if objects.count == items.count, zip(objects, items).allSatisfy({ $0 === $1.object }) { return false }
      let known: [ObjectIdentifier: Entry] = Dictionary(items.map { (ObjectIdentifier($0.object), $0.entry) }) { $1 }
      items = objects.map { ($0, known[ObjectIdentifier($0)] ?? parse($0.valueWithoutManagers)) }
      return true
    }
  }

  private struct Node {
    let isReady: Bool
    let address: String?
    let kubeletPort: Int?
    let ingressPorts: [Int]
    let nameServer: String?

    init(_ object: Value) {
      let (view, link): (NodeView, IPAddress?) = (NodeView(object), NameServerLink.address(of: object))
      (isReady, address) = (view.isReady, view.address("InternalIP"))
      kubeletPort = object["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].int
      ingressPorts = IngressPorts(node: object).states.filter { $0.value == .held }.keys.sorted()
      nameServer = (link ?? CIDR.assigned(to: object).flatMap { $0.size > 2 ? $0[1] : nil })?.description
    }
  }

  private let cache: WatchCache
  private var refreshed: MonotonicTime?
  private var nodes: Parsed<Node> = Parsed()
  /// The names of each Ingress's backends, and the open ports of each LoadBalancer; nil for other Services.
  private var ingresses: Parsed<[String]> = Parsed()
  private var services: Parsed<[Int]?> = Parsed()
  private var slices: Parsed<[(node: String, endpoint: MachinePlan.Endpoint)]> = Parsed()
  /// The ready nodes by name, and each one's place among them.
  private var ring: [(name: String, node: Node)] = []
  private var places: [String: Int] = [:]
  private var endpoints: [String: [MachinePlan.Endpoint]] = [:]
  /// The address of `kube-dns` once it selects pods: see `ResolverConfiguration`.
  private var ownNameServer: String?
  private var balancerPorts: [Int] = []
  private let policyPrefix: String = MachinePlanner.prefix(of: "networkpolicies.networking.k8s.io")

  package init(cache: WatchCache) { self.cache = cache }

  /// The plan of a machine with these nodes, without its servers.
  package func plan(for names: [String]) -> MachinePlan {
    if refreshed.map({ .now - $0 >= Limits.reuse }) ?? true {
      refresh()
    } else if names.contains(where: { places[$0] == nil }) {
      refreshNodes()
    }
    var plan: MachinePlan = MachinePlan()
    (plan.nodes, plan.balancerPorts) = (readyNodes(among: names), balancerPorts)
    return plan
  }

  private func readyNodes(among names: [String]) -> [MachinePlan.Node] {
    names.compactMap { name in
      guard let place = places[name] else { return nil }
      var plan: MachinePlan.Node = MachinePlan.Node(name: name)
      (plan.nameServer, plan.ingressPorts) = (
        ownNameServer ?? ring[place].node.nameServer, ring[place].node.ingressPorts
      )
      plan.endpoints = Array((endpoints[name] ?? []).prefix(Limits.endpointsPerNode))
      plan.pods = unguardedPods(on: name)
      plan.peers = (1..<min(ring.count, Limits.peers + 1)).compactMap { step in
        let (other, node): (String, Node) = ring[(place + step) % ring.count]
        guard let address = node.address else { return nil }
        return MachinePlan.Peer(
          name: other, address: address, ports: [node.kubeletPort].compactMap(\.self) + node.ingressPorts,
          pods: unguardedPods(on: other))
      }
      return plan
    }
  }

  private func isGuarded(_ namespace: String) -> Bool {
    !cache.list(prefix: policyPrefix, namespace: namespace).objects.isEmpty
  }

  private static func openPorts(of service: Value) -> [Int]? {
    let spec: Value = service["spec"]
    guard spec["type"] == "LoadBalancer" else { return nil }
    guard ServiceView(service).condition(ServiceGrant.balancerCondition)?["status"] == "True",
      spec["externalTrafficPolicy"] != "Local", BalancerClients(service)?.networks == nil
    else { return [] }
    return spec["ports"].elements.filter { $0["protocol"] == "TCP" }.compactMap { $0["port"].int }
  }

  private func unguardedPods(on node: String) -> [String] {
    var found: [String] = []
    for pod in cache.list(prefix: "/registry/pods/", namespace: nil, node: node).objects
    where found.count < Limits.podsPerPeer {
      guard pod.fields["status.phase"] == "Running", pod.fields["spec.hostNetwork"] != "true",
        let address = pod.fields["status.podIP"], !address.isEmpty,
        !isGuarded(pod.namespace)
      else { continue }
      found.append(address)
    }
    return found
  }

  private static func prefix(of name: String) -> String {
    Scheme.builtIn.resource(GroupResource(qualified: name))?.storageKeyPrefix() ?? ""
  }

  private func all(_ name: String) -> ArraySlice<StoredObject> {
    cache.list(prefix: Self.prefix(of: name), namespace: nil).objects
  }

  private func refreshNodes() {
    guard nodes.update(to: all("nodes"), Node.init) else { return }
    ring = nodes.items.filter(\.entry.isReady).map { ($0.object.name, $0.entry) }
    places = Dictionary(ring.enumerated().map { ($1.name, $0) }) { $1 }
  }

  private func refresh() {
    refreshed = .now
    refreshNodes()
    _ = ingresses.update(to: all("ingresses.networking.k8s.io")) { IngressView($0).backends.map(\.service) }
    if services.update(to: all("services"), Self.openPorts) {
      let dns: StoredObject? = services.items.first {
        $0.object.name == "kube-dns" && $0.object.namespace == "kube-system"
      }?.object
      let spec: Value = dns?.valueWithoutManagers["spec"] ?? .null
      let isOwn: Bool =
        !spec["selector"].isEmpty && spec["ports"].elements.contains { $0["port"] == 53 && $0["protocol"] == "UDP" }
      ownNameServer = isOwn ? spec["clusterIP"].string.flatMap { IPAddress($0) }?.description : nil
    }
    var sites: Set<ObjectKey> = []
    for (object, backends) in ingresses.items {
      sites.formUnion(backends.map { ObjectKey(namespace: object.namespace, name: $0) })
    }
    let applications: Set<ObjectKey> = Set(
      Self.applications.flatMap(all).map { ObjectKey(namespace: $0.namespace, name: $0.name) })
    var open: [ObjectKey: [Int]] = [:]
    for (object, ports) in services.items {
      let key: ObjectKey = ObjectKey(namespace: object.namespace, name: object.name)
      if ports != nil || applications.contains(key) { sites.insert(key) }
      if let ports, !isGuarded(object.namespace) { open[key] = ports }
    }
    let wanted: [StoredObject] = all("endpointslices.discovery.k8s.io").filter { sites.contains(Self.service(of: $0)) }
    let haveSlicesChanged: Bool = slices.update(to: wanted, Self.endpoints)
    // Packets for a LoadBalancer without a ready pod aren't forwarded, so they meet the machine's own firewall.
    let served: [Int] = slices.items.filter { !$0.entry.isEmpty }.flatMap { open[Self.service(of: $0.object)] ?? [] }
    balancerPorts = Array(Set(served).sorted().prefix(Limits.balancerPorts))
    guard haveSlicesChanged else { return }
    endpoints = [:]
    var seen: Set<MachinePlan.Endpoint> = []
    for (node, endpoint) in slices.items.flatMap(\.entry) where seen.insert(endpoint).inserted {
      endpoints[node, default: []].append(endpoint)
    }
  }

  private static func service(of slice: StoredObject) -> ObjectKey {
    ObjectKey(namespace: slice.namespace, name: slice.labels["kubernetes.io/service-name"].string ?? "")
  }

  /// The kinds of workloads whose Service usually has their name.
  package static let applications: [String] = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"]

  /// Other writers' slices may name addresses outside the cluster, which are not a node's to try.
  private static func endpoints(of slice: Value) -> [(node: String, endpoint: MachinePlan.Endpoint)] {
    guard slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"] == "endpointslice-controller.k8s.io"
    else {
      return []
    }
    let ports: [Int] = slice["ports"].elements.filter { $0["protocol"].string ?? "TCP" == "TCP" }.compactMap {
      $0["port"].int
    }
    return slice["endpoints"].elements.flatMap { item -> [(node: String, endpoint: MachinePlan.Endpoint)] in
      guard item["conditions"]["ready"] != false, let node = item["nodeName"].string,
        let pod = item["targetRef"]["uid"].string, let address = item["addresses"].strings.first
      else { return [] }
      return ports.map { (node, MachinePlan.Endpoint(address: address, port: $0, pod: pod)) }
    }
  }
}
