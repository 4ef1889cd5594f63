import KubeAPI
import NodeNetwork
import Primitives

/// The hops from a Service to its pods.
struct ServiceHops {
  private let service: ServiceView
  private let source: PolicyHops.Source
  private let readings: Readings
  private let selector: String

  init(_ service: ServiceView, from source: PolicyHops.Source, _ readings: Readings) {
    (self.service, self.source, self.readings) = (service, source, readings)
    selector = LabelSelector(labels: service.selector).description
  }

  private var spec: Value { service.object["spec"] }

  var routes: [Trace.Route] {
    let title = "Service \(service.key)"
    let first = PolicyHops(source: source, readings: readings).nameLookup + [Hop("Address", judge: address)]
    if service.type == "ExternalName" { return [Trace.Route(title: title, hops: first)] }
    return [Trace.Route(title: title, hops: first + podHops)]
      + Trace.routes(of: service.ports) { port in
        Trace.Route(title: "port \(port["port"].portText)/\(port.transport)", hops: hops(of: port))
      }
  }

  /// The hops that all ports share.
  var podHops: [Hop] {
    if service.selector.isEmpty {
      return [Hop("Selector") { Hop(.ok, "The Service has no selector: its EndpointSlices are written by others.") }]
    }
    let selection = Hop("Selector", judge: selection).about(.selector(service))
    return selection.state == .ok
      ? [selection, Hop("Readiness", judge: readiness).about(.readiness(service))] : [selection]
  }

  /// - Parameter port: an entry of `spec.ports`.
  func hops(of port: Value) -> [Hop] {
    let endpoints = Hop("Endpoints") { try self.endpoints(of: port) }
    if service.selector.isEmpty {
      return [endpoints, Hop("Network policy") { throw Unread(cause: "the Service selects no pods") }]
    }
    guard let pods = try? pods().running, !pods.isEmpty else { return [endpoints] }
    let target = port["targetPort"].isNull ? port["port"] : port["targetPort"]
    let serving = pods.contains(where: serves) ? pods.filter(serves) : pods
    let targets = serving.compactMap { pod in
      pod.number(of: target, port.transport).map { PolicyHops.Target(pod: pod, port: $0, transport: port.transport) }
    }
    let policies = PolicyHops(source: source, readings: readings, isV6: spec["ipFamilies"].strings.first == "IPv6")
    let declared: Hop = Hop("Target port") { targetPort(target, port.transport, serving) }.about(.targetPort)
    return [declared, endpoints] + policies.hops(to: targets)
  }

  private func address() -> Hop {
    if service.type == "ExternalName" {
      return Hop(.ok, "The Service is a DNS alias for \(spec["externalName"].string ?? ""), and has no pods.")
    }
    if service.isHeadless { return Hop(.ok, "The Service is headless: its name resolves to its pods' addresses.") }
    var text = "Inside the cluster: \(listed(service.addresses))."
    let nodePorts = service.ports.compactMap { $0["nodePort"].integer }.map { "\($0)" }
    let outside = service.object.balancerAddresses + spec["externalIPs"].strings
    if !nodePorts.isEmpty { text += " On the nodes: port \(listed(nodePorts))." }
    if !outside.isEmpty { text += " From outside: \(listed(outside))." }
    if case .pod = source { return Hop(.ok, text) }
    let pending: String = BalancerClients.keepPendingAnnotation
    if service.type == "LoadBalancer", service.annotations.has(pending), outside.isEmpty {
      return Hop(.warning, "The annotation \(pending) keeps the load balancer without an address. \(text)")
    }
    for (type, subject) in [(ServiceGrant.balancerCondition, "load balancer"), ("ExternalIPs", "external IPs")] {
      guard let condition = service.condition(type), let message = condition["message"].string else { continue }
      if condition["status"] != "True" {
        return Hop(.broken, "Nothing is served at the \(subject): \(message). \(text)")
      }
      if let refusal = message.split(separator: ";").dropFirst().first, !outside.isEmpty {
        return Hop(.warning, "Not everything is served at the \(subject):\(refusal). \(text)")
      }
    }
    if service.type == "LoadBalancer", service.object.balancerAddresses.isEmpty {
      return Hop(.broken, "The load balancer has no address: see the Service's events. \(text)")
    }
    let enforced: [CIDR]? = BalancerClients(service.object)?.networks
    let ranges: [String] = enforced?.map(\.description) ?? spec["loadBalancerSourceRanges"].strings
    if !ranges.isEmpty {
      let bypass: String = nodePorts.isEmpty || enforced != nil ? "" : ", but a node port admits everyone"
      return Hop(.warning, "The load balancer admits only \(listed(ranges))\(bypass). \(text)")
    }
    return Hop(.ok, nodePorts.isEmpty && outside.isEmpty ? text + " It has no address for outside clients." : text)
  }

  // MARK: Pods

  private func pods() throws(Unread) -> (running: [PodView], ended: Int, isWhole: Bool) {
    let (objects, isWhole) = try readings.sample(.pods, in: service.namespace, matching: selector)
    let running = objects.map(PodView.init).filter { !$0.isFinished }
    if running.isEmpty, !isWhole { throw Unread(cause: "the first \(objects.count) matching pods have ended") }
    return (running, objects.count - running.count, isWhole)
  }

  private func serves(_ pod: PodView) -> Bool {
    spec["publishNotReadyAddresses"] == true || pod.isReady && !pod.isBeingDeleted
  }

  private func selection() throws -> Hop {
    let (pods, ended, isWhole) = try pods()
    if !isWhole { return Hop(.ok, "\(selector) selects more than \(pods.count + ended) pods. Only these are checked.") }
    if !pods.isEmpty { return Hop(.ok, "\(selector) selects \(counted(pods.count, "pod")).").about("Pod", pods) }
    if ended > 0 { return Hop(.broken, "All pods with the labels \(selector) have ended.") }
    let text = "No pod in namespace \(service.namespace) has the labels \(selector)."
    let wanted = service.selector.members
    // Scores a pod by the common prefixes of its label values, which finds `web` for both `web-v2` and `wbe`.
    func likeness(_ pod: PodView) -> Int {
      wanted.reduce(0) {
        $0 + Array(zip(pod.labels[$1.key].string ?? "", $1.value.string ?? "")).prefix(while: ==).count
      }
    }
    let others = (try? readings.sample(.pods, in: service.namespace).objects.map(PodView.init)) ?? []
    guard let closest = others.max(by: { likeness($0) < likeness($1) }), likeness(closest) > 0 else {
      return Hop(.broken, text)
    }
    let differences = wanted.filter { closest.labels[$0.key] != $0.value }.map { label in
      closest.labels[label.key].string.map { "\(label.key)=\($0)" } ?? "no label \(label.key)"
    }
    return Hop(.broken, "\(text) The closest, \(closest.name), has \(listed(differences)).").about("Pod", [closest])
  }

  private func readiness() throws -> Hop {
    let (pods, _, isWhole) = try pods()
    let unready = pods.filter { !$0.isReady || $0.isBeingDeleted }
    let text = "\(pods.count - unready.count) of \(counted(pods.count, "pod")) ready."
    guard let first = unready.first else { return Hop(.ok, text) }
    let state: Hop.State = isWhole && !pods.contains { serves($0) || $0.isReady } ? .broken : .warning
    return Hop(state, "\(text) \(first.name) \(Self.trouble(of: first)).").about("Pod", unready)
  }

  private static func trouble(of pod: PodView) -> String {
    if pod.isBeingDeleted { return "is being deleted" }
    if pod.nodeName.isEmpty { return "has no node yet" }
    let statuses = ["initContainerStatuses", "containerStatuses"].flatMap { pod.object["status"][$0].elements }
    guard let status = statuses.first(where: { $0["ready"] != true }) else {
      if statuses.isEmpty { return "has not started" }
      let gates = pod.object["spec"]["readinessGates"].elements.compactMap { $0["conditionType"].string }
      return gates.first { pod.condition($0)?["status"] != "True" }.map { "waits for the readiness gate \($0)" }
        ?? "is marked as not ready: check its node, \(pod.nodeName)"
    }
    let name = status["name"].string ?? ""
    if let reason = status["state"]["waiting"]["reason"].string { return "waits for container \(name): \(reason)" }
    if let code = status["state"]["terminated"]["exitCode"].integer {
      return "has a terminated container \(name): exit code \(code)"
    }
    let container = (pod.containers + pod.initContainers).first { $0["name"] == status["name"] } ?? .null
    let kind = status["started"] == false ? "startup" : "readiness"
    let probe = container[kind + "Probe"]
    if probe.isNull { return "waits for container \(name)" }
    let port = ["httpGet", "tcpSocket", "grpc"].map { probe[$0]["port"] }.first { !$0.isNull }
    let path = probe["httpGet"]["path"].string.map { "GET \($0.prefix(200)) on " } ?? ""
    return "does not pass the \(kind) probe of container \(name)" + (port.map { " (\(path)port \($0.portText))" } ?? "")
  }

  // MARK: Ports

  private func targetPort(_ target: Value, _ transport: String, _ pods: [PodView]) -> Hop {
    let lacking = pods.filter { pod in
      !pod.ports.contains { $0.transport == transport && [$0["name"], $0["containerPort"]].contains(target) }
    }
    let declared = lacking.flatMap(\.ports).map { port in
      "\(port["containerPort"].portText)/\(port.transport)" + (port["name"].string.map { " (\($0))" } ?? "")
    }
    if let name = target.string, let first = lacking.first {
      let others = declared.isEmpty ? "" : " Declared: \(listed(declared))."
      let isAll = lacking.count == pods.count
      let lack = isAll ? "no pod has a" : "\(first.name) has no"
      return Hop(
        isAll ? .broken : .warning,
        "The targetPort is \"\(name)\", but \(lack) \(transport) port of that name.\(others)"
      )
      .about("Pod", lacking)
    }
    let text =
      "Requests go to port \(listed(pods.compactMap { $0.number(of: target, transport) }.map { "\($0)" })) of the pods"
    // A program may listen on a port that its pod doesn't declare, so this proves nothing.
    if !declared.isEmpty {
      return Hop(.warning, "\(text), which declare only \(listed(declared)).").about("Pod", lacking)
    }
    let unchecked: String = lacking.isEmpty ? "" : " The pods declare no ports, so this number can't be checked."
    return Hop(.ok, "\(text).\(unchecked)")
  }

  private func endpoints(of port: Value) throws -> Hop {
    let slices = try readings.all(
      .endpointslices, in: service.namespace, matching: "kubernetes.io/service-name=\(service.name)")
    let placed: [(endpoint: Value, port: Int64)] = slices.flatMap { slice -> [(endpoint: Value, port: Int64)] in
      guard let own = slice["ports"].elements.first(where: { $0["name"].string ?? "" == port["name"].string ?? "" })
      else { return [] }
      return slice["endpoints"].elements.map { ($0, own["port"].integer ?? 0) }
    }
    let hop: Hop = judge(placed.map(\.endpoint), of: port)
    return port.transport == "TCP"
      ? hop.about(.endpoints(placed.filter { $0.endpoint["conditions"]["ready"] != false })) : hop
  }

  private func judge(_ all: [Value], of port: Value) -> Hop {
    let ready = all.filter { $0["conditions"]["ready"] != false }
    if ready.isEmpty {
      if all.contains(where: { $0["conditions"]["serving"] == true }) {
        return Hop(.warning, "Only terminating endpoints still serve this port.")
      }
      let name = port["name"].string.map { "the port named \"\($0)\"" } ?? "this port"
      return Hop(.broken, "No EndpointSlice has a ready address for \(name).")
    }
    let text =
      "\(counted(ready.count, "ready endpoint")): \(listed(ready.flatMap { $0["addresses"].strings }.sorted()))."
    let nodes = ready.compactMap { $0["nodeName"].string }.sorted()
    switch source {
    case .pod(let client) where spec["internalTrafficPolicy"] == "Local" && !nodes.contains(client.nodeName):
      return Hop(.broken, "internalTrafficPolicy is Local, and no ready endpoint is on the client's node. \(text)")
    case .anybody:
      let local = ["internalTrafficPolicy", "externalTrafficPolicy"].first { spec[$0] == "Local" }
      return local.map {
        Hop(.warning, "\($0) is Local, so only these nodes serve that traffic: \(listed(nodes)). \(text)")
      }
        ?? Hop(.ok, text)
    default: return Hop(.ok, text)
    }
  }
}
