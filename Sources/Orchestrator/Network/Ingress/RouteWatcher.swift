import IngressRules
import KubeAPI
import KubeClient
import Logging
import ReverseProxy
import Synchronization

/// Keeps the proxy's routes and certificates in sync with the cluster's objects. While the API server is unreachable,
/// the caches and the proxy keep their last state.
final class RouteWatcher: Sendable {
  /// What has changed since the routes were last made.
  private struct Pending {
    var ingresses: Set<ObjectKey> = []
    var services: Set<ObjectKey> = []
    var hasClasses: Bool = false
  }

  private static let byService = "service"

  private let client: APIClient
  private let log: Logger
  private let ingresses: Informer
  private let classes: Informer
  private let services: Informer
  private let slices: Informer
  private let options: IngressServer.Options
  private let passwords: PasswordWatcher = PasswordWatcher()
  private let pending: Mutex<Pending> = Mutex(Pending())

  init(_ options: IngressServer.Options, client: APIClient, log: Logger) {
    func networking(_ kind: String, _ plural: String, isNamespaced: Bool) -> Informer {
      let kind = GroupVersionKind(group: "networking.k8s.io", version: "v1", kind: kind)
      return Informer(ResourceType(kind, plural: plural, isNamespaced: isNamespaced), client: client, log: log)
    }
    self.options = options
    self.client = client
    self.log = log
    ingresses = networking("Ingress", "ingresses", isNamespaced: true)
    classes = networking("IngressClass", "ingressclasses", isNamespaced: false)
    services = Informer(.services, client: client, log: log)
    slices = Informer(.endpointSlices, client: client, log: log)
    slices.addIndex(Self.byService) { ["\(Self.service(of: $0))"] }
  }

  /// Runs until the task is cancelled.
  ///
  /// - Parameter loaded: called when the proxy has all routes and certificates, and again when `needsPorts` changes.
  func run(_ proxy: ProxyServer, loaded: @Sendable (_ needsPorts: Bool) -> Void) async {
    // Changes that come while routes are made count as one.
    let (changes, change) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let certificates = CertificateWatcher(proxy, client: client, log: log) { change.yield() }
    await withDiscardingTaskGroup { group in
      for informer in [ingresses, classes, services, slices] { group.addTask { await informer.run() } }
      group.addTask { await certificates.run { self.passwords.reread($0) } }
      group.addTask { await self.passwords.run(client: self.client, log: self.log) { change.yield() } }
      for informer in [ingresses, classes, services, slices] { await informer.waitUntilSynced() }
      if Task.isCancelled { return }
      // Add the handlers only after the caches have synced. A new handler receives all known objects at once, so the
      // first round has every Ingress.
      addHandlers { change.yield() }
      change.yield()
      let context = RouteFilter.Context(
        redirectsToHTTPS: options.redirectsToHTTPS, hasCertificate: { proxy.hasCertificate(for: $0) },
        passwords: passwords, auth: AuthClient(log: log) { self.address(ofService: $0) })
      var (plan, reported): (RoutePlan, Bool?) = (RoutePlan(context), nil)
      var owners = IngressOwners()
      for await _ in changes {
        let needsPorts = await update(&plan, &owners, certificates, proxy)
        guard certificates.isLoaded, passwords.isLoaded, reported != needsPorts else { continue }
        reported = needsPorts
        loaded(needsPorts)
      }
    }
  }

  /// Applies what is pending.
  ///
  /// - Returns: whether there is an Ingress to serve. Until then the ports are left to others.
  private func update(
    _ plan: inout RoutePlan, _ owners: inout IngressOwners, _ certificates: CertificateWatcher, _ proxy: ProxyServer
  ) async -> Bool {
    var changed = pending.withLock { pending in
      defer { pending = Pending() }
      return pending
    }
    if changed.hasClasses { changed.ingresses.formUnion(ingresses.unordered().map { ObjectKey($0) }) }
    let known = IngressClasses(classes.list())
    for key in changed.ingresses {
      owners.update(
        IngressOwners.Key(namespace: key.namespace, name: key.name),
        to: ingresses.get(key).map(IngressView.init).flatMap { known.serves($0) ? $0 : nil })
    }
    let updates: [(key: ObjectKey, ingress: IngressView?)] = owners.settle(known).map { key in
      (ObjectKey(namespace: key.namespace, name: key.name), owners[key])
    }
    certificates.update(updates)
    for (key, ingress) in updates {
      passwords.update(key, to: ingress)
      plan.update(key, to: ingress)
    }
    for key in changed.services { plan.update(service: key) }
    let change = plan.takeChange(service: { services.get($0) }, slices: { slices.list(index: Self.byService, "\($0)") })
    if change.count > 0 { await proxy.apply(change) }
    return !plan.isEmpty
  }

  /// What the cluster's DNS answers for `name.namespace`, with or without `.svc` and the cluster's domain.
  private func address(ofService host: String) -> String? {
    let labels = host.split(separator: ".").map(String.init)
    guard labels.count >= 2, ["", "svc", "svc." + options.clusterDomain].contains(labels[2...].joined(separator: ".")),
      case let key = ObjectKey(namespace: labels[1], name: labels[0]), let spec = services.get(key)?["spec"]
    else { return nil }
    guard spec["clusterIP"] == "None" else {
      return spec[spec["type"] == "ExternalName" ? "externalName" : "clusterIP"].string
    }
    let endpoints = slices.list(index: Self.byService, "\(key)").flatMap { $0["endpoints"].elements }
    return endpoints.filter { $0["conditions"]["ready"] != false }.randomElement()?["addresses"].strings.first
  }

  private func addHandlers(_ changed: @escaping @Sendable () -> Void) {
    @Sendable func note(_ body: (inout Pending) -> Void) {
      pending.withLock { body(&$0) }
      changed()
    }
    ingresses.addHandler { change in
      // Ignore status changes: the controller writes the status of every Ingress when a node is added or removed.
      if case .updated(let old, let new) = change, old["spec"] == new["spec"],
        old["metadata"]["annotations"] == new["metadata"]["annotations"]
      {
        return
      }
      note { $0.ingresses.insert(ObjectKey(change.object)) }
    }
    classes.addHandler { change in
      note { if IngressClasses.affectsIngresses(change.versions) { $0.hasClasses = true } }
    }
    services.addHandler { change in note { $0.services.insert(ObjectKey(change.object)) } }
    slices.addHandler { change in
      note { pending in
        if case .updated(let old, _) = change { pending.services.insert(Self.service(of: old)) }
        pending.services.insert(Self.service(of: change.object))
      }
    }
  }

  private static func service(of slice: Value) -> ObjectKey {
    let view = AnyObjectView(slice)
    return ObjectKey(namespace: view.namespace, name: view.labels["kubernetes.io/service-name"].string ?? "")
  }
}
