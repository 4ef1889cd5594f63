import IngressRules
import KubeAPI

/// Traces many Ingresses and Services for the cluster's verdict, by the hops of ``Trace``. Each object is read once.
///
/// Unlike a trace, it knows what is no fault of a site: a backend that is idle on purpose, and pods that aren't ready,
/// which their workload answers for.
public final class SiteSurvey {
  public enum Finding: Equatable, Sendable {
    case sound
    /// Another controller serves the object.
    case foreign
    case broken(String)
  }

  /// The Services of the findings so far that have pods, and no ready one.
  public private(set) var unready: [ServiceView] = []
  private let readings: Readings
  private let now: Timestamp
  private let isIdle: (ServiceView) -> Bool
  private let isClosed: (_ endpoint: Value, _ port: Int64) -> Bool
  private let classes: IngressClasses
  private var owners: IngressOwners = IngressOwners()
  private var sharers: [String: [IngressHops.Rival]] = [:]

  /// - Parameters:
  ///   - ingresses: all that the caller may read.
  ///   - isIdle: whether a Service that selects no pod belongs to a workload.
  ///   - isClosed: whether an endpoint's node has found nothing listening at a port.
  ///   - read: returns nil if the caller may not read the objects. Of matching pods, one that is ready is enough.
  public init(
    ingresses: [Value], classes: IngressClasses, now: Timestamp, isIdle: @escaping (ServiceView) -> Bool,
    isClosed: @escaping (_ endpoint: Value, _ port: Int64) -> Bool, read: @escaping (ObjectRead) -> [Value]?
  ) {
    (self.classes, self.now, self.isIdle, self.isClosed) = (classes, now, isIdle, isClosed)
    readings = Readings(source: read)
    let ours: [IngressView] = ingresses.map(IngressView.init).filter(classes.serves)
    for ingress in ours { owners.update(ingress.ownerKey, to: ingress) }
    owners.settle(classes)
    for ingress in ours {
      let rival: IngressHops.Rival = (owners[ingress.ownerKey] ?? ingress, IngressSettings(ingress))
      for host in Set(ingress.hosts) { sharers[host, default: []].append(rival) }
    }
  }

  public func finding(ofIngress object: Value) -> Finding {
    let routes: [Trace.Route] =
      IngressHops(object, readings, now: now, classes: classes, owners: owners, sharers: sharers).routes
    guard routes[0].hops[0].state != .unknown || classes.serves(IngressView(object)) else { return .foreign }
    // An address is missing for many reasons, and a later hop may name the right one.
    let (address, rest): ([Hop], [Hop]) = (
      routes[0].hops.filter { $0.name == "Address" }, routes[0].hops.filter { $0.name != "Address" }
    )
    // Requests go on past a bad certificate, so it must not hide what stops them.
    let paths: [[Hop]] = routes.dropFirst().map { $0.hops.filter { $0.name != "Certificate" } }
    let certificates: [Hop] = routes.flatMap(\.hops).filter { $0.name == "Certificate" }
    let stops: [String] = ([rest] + paths).compactMap { fault(in: $0) }
    let causes: [String] = [stops.first, fault(in: certificates)].compactMap(\.self)
    return (causes.isEmpty ? fault(in: address) : causes.joined(separator: " ")).map(Finding.broken) ?? .sound
  }

  /// - Parameter needsEveryPort: false for a Service that may have ports which nobody uses, as those of charts do.
  public func finding(ofService service: ServiceView, needsEveryPort: Bool) -> Finding {
    guard service.object["spec"]["loadBalancerClass"].isNull else { return .foreign }
    let routes: [Trace.Route] = ServiceHops(service, from: .anybody, readings).routes
    if routes[0].hops.contains(where: isExcused) { return .sound }
    let ports: [String?] = routes.dropFirst().map { fault(in: $0.hops) }
    let port: String? = needsEveryPort || !ports.contains(nil) ? ports.compactMap(\.self).first : nil
    return (fault(in: routes[0].hops) ?? port).map(Finding.broken) ?? .sound
  }

  public static func hasPluginNetwork(_ node: Value) -> Bool { PolicyHops.pluginNameServer(of: node) != nil }

  /// Why the network plug-in keeps a pod from the built-in DNS, although its policies mean to allow DNS.
  public func lookupFault(of pod: PodView) -> String? {
    (try? PolicyHops(source: .pod(pod), readings: readings).lookupUnderPlugin(by: pod))?.text
  }

  /// When the certificate in a Secret expires; nil if there is no usable one.
  public func expiry(ofSecret name: String, in namespace: String) -> Timestamp? {
    guard let secret = try? readings.get(.secrets, name, in: namespace) else { return nil }
    return try? CertificateFacts.of(secret).expiry
  }

  private func isExcused(_ hop: Hop) -> Bool {
    guard hop.state == .broken else { return false }
    switch hop.topic {
    case .selector(let service): return isIdle(service)
    case .readiness(let service):
      unready.append(service)
      return true
    default: return false
    }
  }

  private func fault(in hops: [Hop]) -> String? {
    // Only one pod may have been read, so its lack of a port merely explains a lack of endpoints.
    var explanation: String?
    for hop in hops {
      if isExcused(hop) { return nil }
      switch hop.topic {
      case .targetPort: if hop.state == .broken { explanation = hop.text }
      case .endpoints(let ready) where !ready.isEmpty && ready.allSatisfy({ isClosed($0.endpoint, $0.port) }):
        let pods: String = listed(ready.compactMap { $0.endpoint["targetRef"]["name"].string })
        return "Nothing listens at port \(ready[0].port) of \(pods). Check the Service's targetPort, and that the "
          + "program listens at all addresses."
      default: if hop.state == .broken { return explanation ?? hop.text }
      }
    }
    return nil
  }
}
