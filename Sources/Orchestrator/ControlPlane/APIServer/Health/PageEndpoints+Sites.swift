import APICensus
import ClusterHealth
import HealthEvidence
import IngressRules
import KubeAPI
import KubeClient
import KubeSchema
import Primitives
import Reachability
import RequestHandlers

/// Judges the objects that run no pods, as far as the user may read them.
extension PageEndpoints {
  /// How long before a certificate's end the verdict warns. cert-manager and certbot renew 30 days before.
  private static let expiryNotice: Duration = .seconds(14 * 86_400)
  /// For how long a new site is only starting. Its address and its backends come a moment later.
  private static let siteGrace: Duration = .seconds(10)
  /// Differently labelled pods whose way to DNS one verdict checks.
  private static let mostLookups: Int = 500
  private static let traced: [ObjectRead.Resource] = [
    .ingresses, .services, .pods, .endpointslices, .secrets, .networkpolicies, .nodes, .namespaces,
  ]

  /// Traces each Ingress and LoadBalancer, and each Service that is named after a workload.
  ///
  /// - Returns: also those of their Services whose pods are all not ready.
  func siteTroubles(in namespace: String, for user: UserInfo, by clocks: ClusterClocks, _ verdict: inout Verdict) async
    -> (troubles: [Trouble], outages: [ServiceView])
  {
    var lists: [ObjectRead.Resource: ArraySlice<StoredObject>] = [:]
    for resource in Self.traced {
      lists[resource] = try? await list("\(resource).\(resource.group)", in: namespace, by: user).objects
    }
    guard let services = lists[.services] else {
      verdict.skip(["Services", "Ingresses"], why: "no permission")
      return ([], [])
    }
    if lists[.ingresses] == nil { verdict.skip(["Ingresses"], why: "no permission") }
    let ingresses: [(object: StoredObject, view: IngressView)] = (lists[.ingresses] ?? []).map {
      ($0, IngressView($0.valueWithoutManagers))
    }
    // Other namespaces may hold this one's hosts.
    let everywhere: ArraySlice<StoredObject>? =
      namespace.isEmpty || ingresses.isEmpty ? nil : try? await list("ingresses.networking.k8s.io", by: user).objects
    let general: String? = lists[.nodes] == nil || ingresses.isEmpty ? nil : await census.ingressProblem()
    let workloads: [String: [Workload]] = await census.workloadsByNamespace()
    let closed: [String: Set<String>] = evidence.board.closedEndpoints(at: evidence.uptime)
    let classes: IngressClasses = IngressClasses(
      reader.cache.list(prefix: "/registry/ingressclasses/", namespace: nil).objects.map(\.valueWithoutManagers))
    let objects: CachedObjects = CachedObjects(cache: reader.cache) { [lists] read in
      let isInScope: Bool =
        namespace.isEmpty || read.namespace == namespace || [.nodes, .namespaces].contains(read.resource)
      return read.resource == .ingressclasses || lists[read.resource] != nil && isInScope
    }
    let survey: SiteSurvey = SiteSurvey(
      ingresses: everywhere?.map(\.valueWithoutManagers) ?? ingresses.map(\.view.object), classes: classes,
      now: clocks.now,
      isIdle: { service in workloads[service.namespace]?.contains { $0.isSelected(by: service.selector) } == true },
      isClosed: { endpoint, port in
        let place: String = MachinePlan.Endpoint(
          address: "", port: Int(port), pod: endpoint["targetRef"]["uid"].string ?? ""
        ).place
        return closed[endpoint["nodeName"].string ?? ""]?.contains(place) == true
      }, read: objects.objects)

    var (troubles, foreign): ([Trouble], [String]) = ([], [])
    func add(_ finding: SiteSurvey.Finding, _ object: StoredObject, _ subject: Subject) {
      if finding == .foreign { foreign.append("the \(subject.kind) \(subject.namespace)/\(subject.name)") }
      guard case .broken(let cause) = finding else { return }
      let (age, isExact): (Duration, Bool) = clocks.age(of: object)
      troubles.append(
        isExact && age < Self.siteGrace
          ? Trouble(starting: subject, summary: "Not served", cause: cause)
          : Trouble(subject, summary: "Not served", cause: cause))
    }
    for (object, ingress) in ingresses where !ingress.isBeingDeleted {
      let problem: String? = classes.serves(ingress) ? general : nil
      add(
        problem.map(SiteSurvey.Finding.broken) ?? survey.finding(ofIngress: ingress.object), object,
        Subject(ingress, apiVersion: "networking.k8s.io/v1", kind: "Ingress"))
    }
    let wanted: Set<String> = Set(
      workloads.values.joined().filter {
        $0.wantsPods && ["Deployment", "StatefulSet", "DaemonSet"].contains($0.subject.kind)
      }
      .map { "\($0.subject.namespace)/\($0.subject.name)" })
    for object in services {
      let service: ServiceView = ServiceView(object.valueWithoutManagers)
      let isSite: Bool = service.type == "LoadBalancer" || !service.object["spec"]["externalIPs"].isEmpty
      let isOfWorkload: Bool =
        wanted.contains("\(object.namespace)/\(object.name)") && !service.isHeadless && !service.selector.isEmpty
      guard isSite || isOfWorkload, !service.isBeingDeleted else { continue }
      add(
        survey.finding(ofService: service, needsEveryPort: isSite), object,
        Subject(service, apiVersion: "v1", kind: "Service"))
    }
    verdict.add(faults: lookupFaults(of: lists[.pods] ?? [], under: lists[.networkpolicies] ?? [], by: survey))
    verdict.skip(foreign, why: "another controller serves them")
    verdict.add(warnings: expiries(of: ingresses.map(\.view).filter(classes.serves), by: survey, now: clocks.now))
    return (troubles, survey.unready)
  }

  /// One fault for each namespace in which a plug-in's policies cut running pods off from DNS.
  private func lookupFaults(
    of pods: ArraySlice<StoredObject>, under policies: ArraySlice<StoredObject>, by survey: SiteSurvey
  ) -> [ClusterFault] {
    let nodes: ArraySlice<StoredObject> = reader.cache.list(prefix: ObjectReader.nodePrefix, namespace: nil).objects
    // All nodes of a cluster have the same kind of network.
    guard !policies.isEmpty, let node = nodes.first, SiteSurvey.hasPluginNetwork(node.valueWithoutManagers) else {
      return []
    }
    var open: Set<String> = Set(
      policies.filter { $0.valueWithoutManagers["spec"]["policyTypes"].strings.contains("Egress") }.map(\.namespace))
    var tried: Set<String> = []
    var faults: [ClusterFault] = []
    for pod in pods where open.contains(pod.namespace) && pod.fields["status.phase"] == "Running" {
      // Replicas share their policies.
      guard tried.insert(pod.namespace + pod.labels.jsonString).inserted else { continue }
      if tried.count > Self.mostLookups { break }
      guard let cause: String = survey.lookupFault(of: PodView(pod.valueWithoutManagers)) else { continue }
      open.remove(pod.namespace)
      faults.append(ClusterFault(headline: "Pods of the namespace \(pod.namespace) can't resolve names", cause: cause))
    }
    return faults
  }

  private func expiries(of ingresses: [IngressView], by survey: SiteSurvey, now: Timestamp) -> [String] {
    ingresses.flatMap { ingress in
      ingress.certificates.compactMap { name, _ in
        guard let end = survey.expiry(ofSecret: name, in: ingress.namespace), now < end,
          end < now.adding(Self.expiryNotice)
        else { return nil }
        return "The certificate of the Ingress \(ingress.key), in the Secret \(name), expires at \(end)"
      }
    }
  }

  /// What Martlet's parts have refused for objects that haven't changed since, and have no other trouble.
  func refusals(
    in namespace: String, for user: UserInfo, by clocks: ClusterClocks, beside known: [Trouble],
    _ verdict: inout Verdict
  ) async -> [Trouble] {
    guard let events = try? await list("events", in: namespace, by: user).objects else {
      verdict.skip(["events"], why: "no permission")
      return []
    }
    // The nodes' annotations say whether a path is still down.
    let ended: String? = await census.podNetworkFault() == nil ? "PathDown" : nil
    let candidates: [StoredObject] = events.filter {
      $0.fields["type"] == "Warning" && $0.fields["reason"] != ended
        && Refusal.mayCount(kind: $0.fields["involvedObject.kind"] ?? "", reason: $0.fields["reason"] ?? "")
    }
    guard !candidates.isEmpty else { return [] }
    var troubled: Set<String> = Set(known.map(\.subject.uid))
    var (troubles, warnings): ([Trouble], [(uid: String, text: String)]) = ([], [])
    for event in candidates.sorted(by: { $0.revision > $1.revision }) {
      guard let object = subject(of: event), object.revision < event.revision, !troubled.contains(object.uid) else {
        continue
      }
      let age: Duration = clocks.now.since(Events.time(of: clocks.event(event)))
      let (trouble, warning): (Trouble?, String?) = Refusal.judge(event.valueWithoutManagers, age: age)
      if let warning { warnings.append((object.uid, warning)) }
      guard let trouble else { continue }
      troubled.insert(object.uid)
      troubles.append(trouble)
    }
    verdict.add(warnings: warnings.filter { troubled.insert($0.uid).inserted }.map(\.text))
    return troubles
  }

  /// The object that an event is about; nil if that is gone.
  private func subject(of event: StoredObject) -> StoredObject? {
    func field(_ name: String) -> String { event.fields["involvedObject." + name] ?? "" }
    guard let version = GroupVersion(apiVersion: field("apiVersion")),
      let resource = reader.scheme().resource(for: GroupVersionKind(version, field("kind"))),
      let object = reader.cache.get(
        key: resource.storageKey(namespace: field("namespace"), name: field("name")),
        prefix: resource.storageKeyPrefix())
    else { return nil }
    return object.uid == field("uid") ? object : nil
  }
}
