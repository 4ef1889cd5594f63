import ClusterHealth
import HostEnvironment
import KubeAPI
import KubeKinds
import KubeSchema
import RequestHandlers

/// Counts pods, workloads and nodes for the page and for `martlet status`, so that no browser has to fetch 50,000
/// objects to show ten numbers.
///
/// The first query parses every object. Later queries compare the cache with the kept entries, and parse only the
/// changed objects. A minute after the last query all entries are dropped, so an unused UI costs neither CPU nor
/// memory.
package actor ClusterCensus {
  package enum Limits {
    static let idle: Duration = .seconds(60)
    /// Objects parsed before yielding the thread to other requests.
    package static let objectsPerTurn = 256
    static let nodesPerPage = 200
    static let namespaces = 12
    static let failingPods = 8
    /// How long a running pod may be not ready while its Service has no other. An outage must show within a minute.
    static let outageGrace: Duration = .seconds(40)
  }

  package struct NodeQuery: Sendable {
    var offset: Int
    var limit: Int
    /// A substring of the node names to match, or the whole name with `isExact`.
    var name: String
    var isExact: Bool
    var isOnlyTrouble: Bool
    /// Whether the user may know what pods request.
    var countsPods: Bool
    /// A column of the page, with `-` before it for descending order. Resources sort by their requested share.
    var sort: String

    package init(
      offset: Int, limit: Int, name: String, isExact: Bool, isOnlyTrouble: Bool, countsPods: Bool, sort: String
    ) {
      (self.offset, self.limit, self.name, self.sort) = (offset, limit, name, sort)
      (self.isExact, self.isOnlyTrouble, self.countsPods) = (isExact, isOnlyTrouble, countsPods)
    }
  }

  /// In the order of their keys, as the cache has them.
  private typealias Entries<Entry> = [(object: StoredObject, entry: Entry)]

  private let cache: WatchCache
  private var pods: Entries<PodEntry> = []
  private var nodes: Entries<NodeEntry> = []
  /// By `Workload.resources`.
  private var workloads: [String: Entries<Workload>] = [:]
  /// The update in progress, shared by all concurrent queries.
  private var update: Task<Void, Never>?
  private var dropping: Task<Void, any Error>?

  package init(cache: WatchCache) { self.cache = cache }

  /// - Parameter namespace: empty for all.
  package func pods(in namespace: String, at now: Timestamp) async -> Value {
    await refresh()
    let none = PodHealth.State.allCases.map { _ in 0 }
    var total = none
    var spaces: [(name: String, counts: [Int])] = []
    var failing: [Value] = []
    for (object, pod) in pods where namespace.isEmpty || object.namespace == namespace {
      if spaces.last?.name != object.namespace { spaces.append((object.namespace, none)) }
      let state: PodHealth.State = pod.health.state(at: now)
      spaces[spaces.count - 1].counts[state.rawValue] += 1
      total[state.rawValue] += 1
      if state == .failing, failing.count < Limits.failingPods { failing.append(object.valueWithoutManagers) }
    }
    func weight(_ counts: [Int]) -> (Int, Int) { (counts[PodHealth.State.failing.rawValue], counts.reduce(0, +)) }
    func value(_ counts: [Int]) -> Value {
      [
        "running": Value(counts[0]), "waiting": Value(counts[1]), "failing": Value(counts[2]),
        "finished": Value(counts[3]),
      ]
    }
    let first = spaces.sorted { weight($0.counts) > weight($1.counts) }.prefix(Limits.namespaces)
    return [
      "counts": value(total), "failing": .array(failing), "namespaceCount": Value(spaces.count),
      "namespaces": .array(first.map { ["name": Value($0.name), "counts": value($0.counts)] }),
    ]
  }

  /// - Parameters:
  ///   - namespace: empty for all.
  ///   - resources: those of `Workload.resources` that the user may list.
  ///   - outages: Services that have no ready pod. Their running pods get less time to become ready.
  package func troubles(in namespace: String, of resources: [String], by clocks: ClusterClocks, outages: [ServiceView])
    async -> [Trouble]
  {
    await refresh()
    let selectors: [String: [LabelSelector]] = Dictionary(grouping: outages, by: \.namespace).mapValues {
      $0.map { LabelSelector(labels: $0.selector) }
    }
    func health(_ object: StoredObject, _ pod: PodEntry) -> PodHealth {
      let isAwaited: Bool =
        selectors[object.namespace]?.contains { $0.matches(object.labels) } == true && pod.isStarted
      return clocks.health(of: pod, object, sooner: isAwaited ? PodHealth.grace - Limits.outageGrace : .zero)
    }
    func inScope<Entry>(_ entries: Entries<Entry>) -> Entries<Entry> {
      namespace.isEmpty ? entries : entries.filter { $0.object.namespace == namespace }
    }
    return Trouble.find(
      workloads: resources.flatMap { inScope(workloads[$0] ?? []) }.map { $1.rebased(written: clocks.written($0)) },
      pods: inScope(pods).map(health), now: clocks.now)
  }

  /// All workloads, by their namespaces.
  package func workloadsByNamespace() async -> [String: [Workload]] {
    await refresh()
    return Dictionary(grouping: workloads.values.joined().map(\.entry), by: \.subject.namespace)
  }

  package func nodeStates() async -> [(name: String, ready: String, isCordoned: Bool, pressures: [String])] {
    await refresh()
    return nodes.map { ($0.name, $1.ready, $1.isCordoned, $1.pressures) }
  }

  /// By name, the messages of the nodes that have said that they are not ready.
  package func unreadyCauses() async -> [String: String] {
    await refresh()
    return Dictionary(nodes.compactMap { node, entry in entry.unreadyCause.map { (node.name, $0) } }) { $1 }
  }

  /// Why the ready nodes don't serve Ingresses as they should.
  package func ingressProblem() async -> String? {
    await refresh()
    var (ready, serving): (Int, Int) = (0, 0)
    for (node, entry) in nodes where entry.ready == "True" {
      if let port = entry.takenPort { return "Another program has port \(port) on the node \(node.name)" }
      (ready, serving) = (ready + 1, serving + (entry.hasIngress ? 1 : 0))
    }
    return ready > 0 && serving == 0
      ? "Every ready node runs with --no-ingress: give the Ingress the class of another controller" : nil
  }

  /// The ready control-plane nodes that can't hold the virtual IP, each with its reason, and whether another can.
  package func virtualIPProblems() async -> (reasons: [String], hasHolder: Bool) {
    await refresh()
    let all: Entries<NodeEntry> = nodes.filter { $0.entry.ready == "True" && $0.entry.isControlPlane }
    let reasons: [String] = all.compactMap { node, entry in
      entry.virtualIPProblem.map { "On \(node.name), \($0.prefix(300))" }
    }
    return (Array(reasons.prefix(Verdict.listed)), reasons.count < all.count)
  }

  package func podNetworkFault() async -> ClusterFault? {
    await refresh()
    return .ofPodNetwork(Dictionary(nodes.filter { $0.entry.ready == "True" }.map { ($0.name, $1.unreachable) }) { $1 })
  }

  /// Says that nodes send the pods' traffic to external addresses without having been asked to.
  package func podNetworkWarnings() async -> [String] {
    await refresh()
    let names: [String] = nodes.filter(\.entry.keepsExternalPaths).map(\.object.name)
    guard let first: String = names.first else { return [] }
    return [
      "Pod traffic from \(first)\(names.count > 1 ? " and \(names.count - 1) more" : "") still goes unencrypted to "
        + "other nodes' external addresses, as before the upgrade, because no private path has answered: connect the "
        + "nodes' own addresses, or confirm this with --flannel-external-ip=true"
    ]
  }

  /// The deleted volumes that nodes keep, with the nodes that keep the most; null if there are none.
  package func trash() async -> Value {
    await refresh()
    let keepers: Entries<NodeEntry> = nodes.filter { $0.entry.trash.count > 0 }
    guard !keepers.isEmpty else { return .null }
    let items: [Value] = keepers.sorted { $0.entry.trash.bytes > $1.entry.trash.bytes }.prefix(Verdict.listed).map {
      ["name": Value($0.name), "volumes": Value($1.trash.count), "bytes": Value($1.trash.bytes)]
    }
    return [
      "volumes": Value(keepers.reduce(0) { $0 + $1.entry.trash.count }),
      "bytes": Value(keepers.reduce(Int64(0)) { $0 &+ $1.entry.trash.bytes }), "items": .array(items),
    ]
  }

  package func nodes(_ query: NodeQuery) async -> Value {
    await refresh()
    var requested: [String: Room] = [:]
    if query.countsPods { for (_, pod) in pods { requested[pod.node, default: Room()].add(pod.requests) } }
    var (allocatable, taken) = (Room(), Room())
    for (object, node) in nodes where node.ready == "True" {
      allocatable.add(node.allocatable)
      taken.add(requested[object.name] ?? Room())
    }
    var matches = nodes.filter {
      (query.isExact ? $0.object.name == query.name : $0.object.name.hasPart(query.name))
        && (!query.isOnlyTrouble || $0.entry.hasTrouble)
    }
    let column = query.sort.drop { $0 == "-" }
    let amounts: [Substring: KeyPath<Room, Int64>] = ["CPU": \.cpu, "Memory": \.memory, "Pods": \.pods]
    if let amount = amounts[column] {
      let shares = matches.map { object, node in
        Double(requested[object.name]?[keyPath: amount] ?? 0) / Double(max(node.allocatable[keyPath: amount], 1))
      }
      matches = zip(shares, matches).sorted { $0.0 < $1.0 }.map(\.1)
    } else if column == "State" {
      matches = matches.filter(\.entry.hasTrouble) + matches.filter { !$0.entry.hasTrouble }
    }
    if query.sort.hasPrefix("-") { matches.reverse() }
    let page = matches.dropFirst(max(query.offset, 0)).prefix(min(max(query.limit, 0), Limits.nodesPerPage))
    let items = page.map { object, node -> Value in
      [
        "name": Value(object.name), "ready": Value(node.ready), "cordoned": Value(node.isCordoned),
        "pressures": Value(node.pressures), "allocatable": node.allocatable.value,
        "requested": query.countsPods ? (requested[object.name] ?? Room()).value : .null,
      ]
    }
    return [
      "total": Value(nodes.count), "ready": Value(nodes.count { $0.entry.ready == "True" }),
      "cordoned": Value(nodes.count { $0.entry.isCordoned }), "allocatable": allocatable.value,
      "requested": query.countsPods ? taken.value : .null, "matches": Value(matches.count), "items": .array(items),
    ]
  }

  private func refresh() async {
    dropping?.cancel()
    let running =
      update
      ?? Task {
        pods = await renewed(pods, "/registry/pods/")
        nodes = await renewed(nodes, Self.prefix(of: "nodes"))
        for name in Workload.resources { workloads[name] = await renewed(workloads[name] ?? [], Self.prefix(of: name)) }
        update = nil
      }
    update = running
    await running.value
    dropping?.cancel()
    dropping = Task {
      try await Task.pause(for: Limits.idle)
      try Task.checkCancellation()
      (pods, nodes, workloads) = ([], [], [:])
    }
  }

  private static func prefix(of name: String) -> String {
    Scheme.builtIn.resource(GroupResource(qualified: name))?.storageKeyPrefix() ?? ""
  }

  private func renewed<Entry: CensusEntry>(_ old: Entries<Entry>, _ prefix: String) async -> Entries<Entry> {
    let objects = cache.list(prefix: prefix, namespace: nil).objects
    var entries: Entries<Entry> = []
    entries.reserveCapacity(objects.count)
    var (index, parsed) = (0, 0)
    for object in objects {
      while index < old.count, old[index].object !== object, old[index].object.key < object.key { index += 1 }
      if index < old.count, old[index].object === object {
        entries.append(old[index])
        index += 1
        continue
      }
      entries.append((object, Entry(object.valueWithoutManagers)))
      parsed += 1
      if parsed % Limits.objectsPerTurn == 0 { await Task.yield() }
    }
    return entries
  }
}

extension GroupResource {
  /// Reads `PLURAL` or `PLURAL.GROUP`.
  package init(qualified name: String) {
    let plural: Substring = name.prefix { $0 != "." }
    self.init(group: String(name.dropFirst(plural.count + 1)), resource: String(plural))
  }
}

extension StoredObject {
  /// Half the work of `value`, and half the memory.
  package var valueWithoutManagers: Value {
    json.withUnsafeBytes { try? Value(json: $0, withoutManagers: .whole) } ?? .null
  }
}

extension String {
  /// By bytes: `contains` takes characters, which is too slow for 50,000 names at each keystroke.
  package func hasPart(_ part: String) -> Bool {
    guard let first = part.utf8.first else { return true }
    return utf8.indices.contains { utf8[$0] == first && utf8[$0...].starts(with: part.utf8) }
  }
}
