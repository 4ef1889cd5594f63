import HostEnvironment
import IngressRules
import KubeAPI
import KubeClient
import Logging
import Synchronization

/// Does once for the cluster what the nodes' `martlet ingress` would each do: keeps the IngressClass `martlet` with
/// the record of `IngressOwners`, writes the nodes' addresses into the status of its Ingresses, and reports the
/// Ingresses' problems as events. It also renews their copies of ingress-nginx's ConfigMap.
final class IngressController: Sendable {
  private enum Key: Hashable {
    case ownClass
    case reach
    case ingress(ObjectKey)
    /// The copy has its own key, so that a webhook that refuses the write doesn't hold up the status.
    case nginxCopy(ObjectKey)
  }

  /// The problems and addresses that were last reported for an Ingress.
  private struct Report {
    var uid: String
    var problems: [IngressProblem] = []
    var time = MonotonicTime.now
    /// Nil if Martlet doesn't serve the Ingress.
    var addresses: Value?
  }

  /// The delay before a change is reconciled. An Ingress is often created just before its Service or Secret, and that
  /// must not be reported as a problem.
  private static let patience = Duration.milliseconds(500)
  /// The interval at which Ingresses are rechecked and their events repeated. Events expire after an hour, and
  /// certificates expire without any change to an object.
  private static let repetition = Duration.seconds(1_800)
  /// The delay that batches writes of the record of owners, each of which every node reads.
  private static let recordBatching: Duration = .milliseconds(200)
  /// Services, by `IngressReach.outsidePorts`.
  private static let byOutsidePort: String = "outside port"
  /// Pods, by `IngressReach.sockets`.
  private static let bySocket: String = "socket"
  /// The ConfigMaps that an Ingress may follow, all under the empty string.
  private static let ofNginx: String = "ingress-nginx"

  private let context: ControllerContext
  private let ingresses: Informer
  private let classes: Informer
  private let queue = WorkQueue<Key>()
  private let reports = Mutex<[ObjectKey: Report]>([:])
  private let owners: Mutex<IngressOwners> = Mutex(IngressOwners())
  /// The Ingresses that have changed since `owners` was last settled.
  private let unsettled: Mutex<Set<ObjectKey>> = Mutex([])
  /// Nil until it is first needed.
  private let reach: Mutex<IngressReach?> = Mutex(nil)
  /// When each object that competes for a port last got an event, by uid, port and reason. Entries expire after
  /// `repetition`.
  private let warnedHolders: Mutex<[String: MonotonicTime]> = Mutex([:])

  init(_ context: ControllerContext) {
    self.context = context
    ingresses = context.informer(.ingresses)
    classes = context.informer(.ingressClasses)
    queue.add(.ownClass)
    ingresses.addHandler { self.noteChange(of: [$0.object]) }
    classes.addHandler { change in
      guard IngressClasses.affectsIngresses(change.versions) else { return self.noteChange(of: []) }
      self.noteChange(of: self.ingresses.list())
      self.queue.add(.ownClass)
    }
    followReach()
    followNginxConfigMaps()
    follow(.services) { $0.backends.map(\.service) }
    follow(.secrets) { $0.certificates.map(\.secret) + [NginxAnnotations($0).passwords?.name].compactMap { $0 } }
  }

  func run() async {
    let reconciler = Reconciler(name: "ingress", queue: queue, workers: 1, log: context.log) { key in
      switch key {
      case .ownClass: try await self.keepClass()
      case .reach: self.updateReach()
      case .ingress(let key): try await self.reconcile(key)
      case .nginxCopy(let key): try await self.renewNginxCopy(key)
      }
    }
    await reconciler.run()
  }

  private func followReach() {
    @Sendable func changed() { queue.add(.reach, after: Self.patience) }
    context.informer(.nodes).addHandler { change in
      if case .updated(let old, let new) = change, IngressPorts(node: old) == IngressPorts(node: new),
        NodeView(old).clientAddresses == NodeView(new).clientAddresses,
        VirtualIP.of(NodeView(old)) == VirtualIP.of(NodeView(new))
      {
        return
      }
      changed()
    }
    context.informer(.services).addIndex(Self.byOutsidePort) { IngressReach.outsidePorts(of: $0) }
    context.informer(.services).addHandler { change in
      if case .updated(let old, _) = change, !IngressReach.outsidePorts(of: old).isEmpty { return changed() }
      if !IngressReach.outsidePorts(of: change.object).isEmpty { changed() }
    }
    context.informer(.pods).addIndex(Self.bySocket) { IngressReach.sockets(of: $0) }
    context.informer(.pods).addHandler { change in
      let before: [String] = if case .updated(let old, _) = change { IngressReach.sockets(of: old) } else { [] }
      if change.movesHostPort || before != IngressReach.sockets(of: change.object) { changed() }
    }
  }

  private func followNginxConfigMaps() {
    @Sendable func renew(_ ingresses: [Value]) {
      for ingress in ingresses { queue.add(.nginxCopy(ObjectKey(ingress)), after: Self.patience) }
    }
    context.informer(.configMaps).addIndex(Self.ofNginx) { NginxConfigMap.isFollowable($0) ? [""] : [] }
    context.informer(.configMaps).addHandler { change in
      if NginxConfigMap.isFollowable(change.object) { renew(self.ingresses.list()) }
    }
    classes.addHandler { change in
      if change.object["spec"]["controller"].string == NginxConfigMap.controller { renew(self.ingresses.list()) }
    }
    ingresses.addHandler { renew([$0.object]) }
  }

  private func renewNginxCopy(_ key: ObjectKey) async throws {
    guard let ingress: Value = ingresses.get(key) else { return }
    var renewed: Value = ingress
    NginxConfigMap.follow(
      { context.informer(.configMaps).list(index: Self.ofNginx, "") }, in: &renewed, among: classes.list())
    if renewed != ingress { try await context.client.update(ingresses.type, renewed) }
  }

  @discardableResult
  private func updateReach() -> IngressReach {
    let new = IngressReach(
      nodes: context.informer(.nodes).list(),
      services: { context.informer(.services).list(index: Self.byOutsidePort, $0) },
      pods: { context.informer(.pods).list(index: ControllerContext.byHostPort, $0) },
      listeners: { context.informer(.pods).list(index: Self.bySocket, $0) })
    let old = reach.withLock { known in
      defer { known = new }
      return known
    }
    if let old, old != new { look(at: ingresses.list()) }
    return new
  }

  private func follow(_ type: ResourceType, names: @escaping @Sendable (IngressView) -> [String]) {
    ingresses.addIndex(type.plural) { object in
      let ingress = IngressView(object)
      return names(ingress).map { "\(ingress.namespace)/\($0)" }
    }
    context.informer(type).addHandler { change in
      self.look(at: self.ingresses.unordered(index: type.plural, "\(ObjectKey(change.object))"))
    }
  }

  private func look(at ingresses: [Value]) {
    for ingress in ingresses { queue.add(.ingress(ObjectKey(ingress)), after: Self.patience) }
  }

  private func noteChange(of ingresses: [Value]) {
    unsettled.withLock { $0.formUnion(ingresses.map { ObjectKey($0) }) }
    queue.add(.ownClass, after: Self.recordBatching)
  }

  /// Brings `owners` up to date, queues the Ingresses that are affected, and returns the record.
  private func settleOwners(of changed: Set<ObjectKey>, _ known: IngressClasses) -> String {
    let (affected, record) = owners.withLock { owners in
      for key in changed {
        let ingress = ingresses.get(key).map(IngressView.init).flatMap { known.serves($0) ? $0 : nil }
        owners.update(IngressOwners.Key(namespace: key.namespace, name: key.name), to: ingress)
      }
      return (owners.settle(known), owners.record)
    }
    for key in affected {
      queue.add(.ingress(ObjectKey(namespace: key.namespace, name: key.name)), after: Self.patience)
    }
    if !record.truncated.isEmpty {
      context.log.warning(
        "the record of Ingress owners is full: other namespaces can take some hosts of {namespaces}",
        metadata: ["namespaces": "\(record.truncated.sorted().prefix(10))"])
    }
    return record.text
  }

  private func keepClass() async throws {
    // The classes are read last, so that they are as new as the change that has unsettled an Ingress.
    let changed = unsettled.withLock { exchange(&$0, with: []) }
    let known = IngressClasses(classes.list())
    var wanted = known.update ?? known.own
    wanted["metadata"]["annotations"][IngressOwners.recordAnnotation] = Value(settleOwners(of: changed, known))
    if wanted == known.own { return }
    do {
      if AnyObjectView(wanted).uid.isEmpty {
        try await context.client.create(classes.type, wanted)
      } else {
        try await context.client.update(classes.type, wanted)
      }
    } catch let error as StatusError where error.code == 409 {
      // The cache is stale. Its next update queues this key again.
    }
  }

  private func reconcile(_ key: ObjectKey) async throws {
    guard var ingress = ingresses.get(key).map(IngressView.init) else { return reports.withLock { $0[key] = nil } }
    let (refusals, isRefused) = owners.withLock {
      ($0.refusals(of: ingress.ownerKey), $0.refusesAllPaths(of: ingress.ownerKey))
    }
    ingress.refusals = refusals
    let known = IngressClasses(classes.list())
    let isOurs = known.serves(ingress)
    var report = reports.withLock { $0[key] }.flatMap { $0.uid == ingress.uid ? $0 : nil } ?? Report(uid: ingress.uid)
    defer { reports.withLock { $0[key] = report } }
    let outcome = (reach.withLock { $0 } ?? updateReach()).outcome(for: ingress)
    tell(
      isOurs ? problems(of: ingress) + outcome.problems : Self.classProblems(of: ingress, known), of: ingress, &report)
    if isOurs { warnRivals(in: outcome, about: ingress) }
    if isOurs || !report.problems.isEmpty { queue.add(.ingress(key), after: Self.repetition) }

    let current = Value.array(ingress.object["status"]["loadBalancer"]["ingress"].elements)
    let wanted = isOurs && !isRefused ? outcome.status : []
    // If Martlet no longer serves the Ingress, clear its status only if it still holds the addresses that we wrote.
    if current != wanted, isOurs || current == report.addresses {
      var changed = ingress.object
      changed["status"]["loadBalancer"] = wanted.isEmpty ? [:] : ["ingress": wanted]
      try await context.client.update(ingresses.type, changed, subresource: "status")
    }
    report.addresses = isOurs ? wanted : nil
  }

  private func problems(of ingress: IngressView) -> [IngressProblem] {
    ingress.problems(
      now: .now, service: { context.informer(.services).get(namespace: ingress.namespace, name: $0) },
      secret: { context.informer(.secrets).get(namespace: ingress.namespace, name: $0) })
  }

  /// Reports a missing IngressClass, unless the Ingress has a status. A controller that selects Ingresses by annotation
  /// needs no IngressClass, and such a controller would have written a status.
  static func classProblems(of ingress: IngressView, _ known: IngressClasses) -> [IngressProblem] {
    guard let name = ingress.className, !known.contains(name), ingress.object["status"]["loadBalancer"].isEmpty else {
      return []
    }
    return [.missingClass(name)]
  }

  private func warnRivals(in outcome: IngressReach.Outcome, about ingress: IngressView) {
    for holder in outcome.holders {
      warn(
        holder, reason: "IngressPortTaken",
        "\(holder.object["kind"] == "Node" ? "A program on this node" : "This object") takes port \(holder.port) "
          + "from the built-in Ingress: requests to that port no longer reach Ingress \(ingress.key), "
          + "nor any other that Martlet serves")
    }
    for pod in outcome.blocked {
      warn(
        pod, reason: "IngressPortConflict",
        "Can't listen on port \(pod.port): the built-in Ingress holds it on this node to serve Ingress \(ingress.key). "
          + "Give one of them another port, or start the machine with --no-ingress")
    }
  }

  /// Records one event on the port's holder, however many Ingresses are affected.
  private func warn(_ holder: IngressReach.Holder, reason: String, _ message: @autoclosure () -> String) {
    let key = "\(AnyObjectView(holder.object).uid):\(holder.port):\(reason)"
    let isDue = warnedHolders.withLock { warned in
      if let last = warned[key], .now - last < Self.repetition { return false }
      warned = warned.filter { .now - $0.value < Self.repetition }
      warned[key] = .now
      return true
    }
    guard isDue else { return }
    context.events.record(holder.object, .warning, reason: reason, message: message())
  }

  private func tell(_ problems: [IngressProblem], of ingress: IngressView, _ report: inout Report) {
    if .now - report.time >= Self.repetition { (report.problems, report.time) = ([], .now) }
    for problem in problems where !report.problems.contains(problem) {
      context.events.record(ingress.object, .warning, reason: problem.reason, message: problem.message)
    }
    report.problems = problems
  }
}

extension ResourceType {
  static let ingresses: ResourceType = ResourceType(
    GroupVersionKind(group: "networking.k8s.io", version: "v1", kind: "Ingress"), plural: "ingresses",
    isNamespaced: true)
  static let ingressClasses: ResourceType = ResourceType(
    GroupVersionKind(group: "networking.k8s.io", version: "v1", kind: "IngressClass"), plural: "ingressclasses",
    isNamespaced: false)
}
