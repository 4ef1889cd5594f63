import ClusterPlan
import Diagnostics
import Glibc
import HTTP1Client
import HostEnvironment
import Images
import IngressRules
import KubeAPI
import KubeClient
import Linux
import Logging
import Machines
import NodeAgent
import NodeNetwork
import Primitives

/// The machine's nodes.
final class Nodes: Part {
  private let shape: ClusterShape
  private let processes: ProcessTable
  private let access: APIAccess
  private let networks: NodeNetworks
  /// The processes that have yet to report that they serve.
  private var starting: [(process: ManagedProcess, socket: NotifySocket)] = []
  private var podCIDRs: [String: [CIDR]] = [:]
  /// A time before the agents' start, in seconds since 1970.
  private let launched: Int64 = Int64(time(nil))

  init(shape: ClusterShape, processes: ProcessTable, access: APIAccess, networks: NodeNetworks) {
    (self.shape, self.processes, self.access, self.networks) = (shape, processes, access, networks)
  }

  /// Whether the nodes' proxies write the rules of network policies.
  private var enforcesPolicies: Bool {
    shape.options.value(of: "--network-policy", for: "proxy") != "false"
      && shape.options.value(of: "--proxy-mode", for: "proxy") != "userspace"
  }

  func start() async throws {
    try importImages()
    let api = try access.client()
    // A rehearsal must not move the volumes of the machine's real nodes.
    if !shape.isWorker, !shape.history.claim.isRehearsal { await forgetFormerNodes(api) }
    if shape.options.flags.noIngress {
      RunDirectory.end(
        processes.runDirectory.processes().filter { $0.name.hasPrefix("ingress-") }, patience: Teardown.patience)
    }
    for node in shape.nodes {
      let network = networks.namespaces[node.name].map(ManagedProcess.Network.joined) ?? .machine
      let agent: [String] = shape.agentArguments(node) + ["--wait-for-network-policy=\(enforcesPolicies)"]
      var parts = [shape.proxyArguments(node), agent, shape.handoverArguments("dns", node)]
      if !shape.options.flags.noIngress { parts.append(shape.handoverArguments("ingress", node)) }
      for arguments in parts {
        // The agent needs no notify socket: it reports readiness through its Node object.
        let socket =
          arguments[0] == "node" ? nil : try NotifySocket(in: processes.runDirectory.path, number: starting.count)
        let process = try processes.launch(
          PartName.of(arguments[0], node: node.name), arguments, in: network, notifying: socket)
        if let socket { starting.append((process, socket)) }
      }
      // One after the other, so that new nodes get their pod CIDRs in the order of their names.
      if shape.nodes.count > 1 {
        try await processes.wait("addresses of \(node.name)", "\(node.address)") {
          await find(node) != nil && podCIDRs[node.name]?.isEmpty == false
        }
      }
    }
  }

  func waitUntilReady() async throws {
    let api = try access.client()
    for node in shape.nodes {
      func cause() async -> String? { await lastWords(of: node, api) }
      var isSick: Bool = false
      try await processes.wait(
        "node \(node.name)", shape.network.usesCNI || isSick ? "registered" : "ready", cause: cause
      ) {
        guard let view = await find(node) else { return false }
        // The condition may be the previous agent's, from before the operator removed the cause.
        let heartbeat: Int64 = view.condition("Ready")?["lastHeartbeatTime"].timestamp?.secondsSinceEpoch ?? 0
        isSick = SickNodes.problem(of: view) != nil && heartbeat >= launched
        // The network add-on is installed through the running cluster. The greeting reports a sick node.
        if shape.network.usesCNI || isSick {
          return await access.isRenewed(node.name, in: "kube-node-lease")
        }
        // New nodes are tainted until the controllers have seen that they are ready.
        guard view.isReady, !view.taints.contains(where: { $0["key"] == "node.kubernetes.io/not-ready" }) else {
          return false
        }
        return await access.isRenewed(node.name, in: "kube-node-lease")
      }
    }
    if !shape.isWorker, let first = shape.nodes.first { await labelAsControlPlane(first, api) }
    if shape.options.flags.noIngress { await announceNoIngress(api) }
    await announceReservedPorts(api)
    networks.routeToIsolatedNodes(podCIDRs)
    try await waitForNetworkParts(starting)
    starting = []
  }

  var checks: [MachineCheck] {
    shape.nodes.map { NodeCheck(shape: shape, node: $0, network: networks.namespaces[$0.name]?.descriptor).check }
  }

  func stop() {
    // At a shutdown the agents stop their pods, which may need Services and the API until the end.
    if MachineShutdown.isUnderway { processes.stop("node", timeout: MachineShutdown.agentTimeout) }
    processes.stop("node", "proxy")
  }

  /// Records that the nodes have no Ingress ports, so that no Ingress publishes their addresses, and no pod on those
  /// ports gets a warning. After a failure, the next start tries again.
  private func announceNoIngress(_ api: APIClient) async {
    let patch: Value = IngressPorts(http: 0, https: 0).nodePatch
    for node in shape.nodes { _ = try? await api.patch(.nodes, name: node.name, .merge, patch) }
  }

  /// Publishes the ports that Services must not take, and who enforces the policies if the proxy doesn't.
  private func announceReservedPorts(_ api: APIClient) async {
    for node in shape.nodes {
      var patch = MachinePorts.patch(announcing: shape.reservedPorts(of: node))
      let otherEnforcer: Value = shape.network.usesCNI ? "plugin" : "none"
      patch["metadata"]["annotations"].set(NodeView.policyEnforcerKey, to: enforcesPolicies ? .null : otherEnforcer)
      do { try await api.patch(.nodes, name: node.name, .merge, patch) } catch {
        say(
          "warning: cannot publish the ports of node {node}, so Services may take them on other machines: {error}",
          metadata: ["node": "\(node.name)", "error": "\(error)"])
      }
    }
  }

  /// A node may not give itself a role. Without the flag, a value that the operator has set stays.
  private func labelAsControlPlane(_ node: ClusterShape.Node, _ api: APIClient) async {
    do {
      let current: String? = try await NodeView(api.get(.nodes, name: node.name)).labels[NodeView.controlPlaneLabel]
        .string
      let wanted: String = shape.options.flags.controlPlaneLabel ?? current ?? ""
      guard wanted != current else { return }
      try await api.patch(
        .nodes, name: node.name, .strategicMerge, ["metadata": ["labels": [NodeView.controlPlaneLabel: Value(wanted)]]])
    } catch {
      say(
        "warning: node {node} lacks the control-plane label until the next start: {error}",
        metadata: ["node": "\(node.name)", "error": "\(error)"])
    }
  }

  /// Reads a Node, and notes its pod CIDR.
  private func find(_ node: ClusterShape.Node) async -> NodeView? {
    let object = try? await access.client().get(.nodes, name: node.name)
    podCIDRs[node.name] = object.map(CIDR.allAssigned)
    return object.map(NodeView.init)
  }

  private func importImages() throws {
    let packaged = PackagedImages.missing(in: ImageStore(root: shape.imageDirectory))
    for image in packaged + shape.options.flags.preloadImage {
      let importer = ManagedProcess(
        name: "image",
        arguments: ["image", "import", image, "--no-repair", "--image-dir", shape.imageDirectory]
          + LogFormat.current.flags(forPart: "image"),
        logPath: shape.logPath("image"))
      try importer.start()
      importer.waitForEnd()
      if importer.end?.status == .success { continue }
      let problem = "image \(image) could not be imported: \(importer.logTail())"
      // A machine must start on a full disk, too.
      guard !shape.options.flags.preloadImage.contains(image) || problem.contains(errorText(ENOSPC)) else {
        throw StartFailure(problem)
      }
      say("{error}", metadata: ["msg": "cannot import an image", "error": "\(problem)"])
    }
  }

  /// Waits for proxies, name servers and Ingresses. One that can't serve is reported and keeps retrying: another
  /// program may hold its port, and the rest of the cluster is useful without it.
  private func waitForNetworkParts(_ parts: [(process: ManagedProcess, socket: NotifySocket)]) async throws {
    let began = ContinuousClock.now
    var plan = WaitPlan(idleTimeout: .seconds(15))
    for (process, socket) in parts {
      while socket.message == nil {
        if processes.isStopping() { throw CancellationError() }
        try await Task.pause(for: .milliseconds(.now - began < .seconds(1) ? 20 : 250))
        let action = plan.notReady(at: .now - began, isBusy: processes.all.contains(where: \.isBusy))
        process.poll()
        if action == .giveUp || !process.isRunning { break }
        if action == .report { say("still waiting for {part}", metadata: ["part": "\(process.name)"]) }
      }
      guard socket.message != "READY=1" else { continue }
      let cause = socket.message.map { String($0.trimmingPrefix("STATUS=")) } ?? process.logTail(lines: 1)
      say(
        "warning: {part} is not serving yet: {cause}; see {log}",
        metadata: ["part": "\(process.name)", "cause": "\(cause)", "log": "\(process.logPath)"])
    }
  }

  /// What a node's agent has logged last; nil where the API doesn't answer, which is the likelier cause.
  private func lastWords(of node: ClusterShape.Node, _ api: APIClient) async -> String? {
    guard let status = (try? await api.text("/readyz"))?.status,
      let agent = processes[PartName.of("node", node: node.name)]
    else { return nil }
    guard status == 200 else { return "the API server answers /readyz with \(status); its store may have no quorum" }
    return "the API is reachable; the node's last log lines (\(agent.logPath)): \(agent.logTail(lines: 3))"
  }

  /// Whether another machine has taken a name that this one had, as a restored machine may.
  private func runsElsewhere(_ node: NodeView) async -> Bool {
    let addresses: [Value] = node.object["status"]["addresses"].elements
    guard
      let host = addresses.first(where: { $0["type"] == "InternalIP" })?["address"].string.flatMap({ IPAddress($0) }),
      !MachineNetwork.addresses.contains(host),
      shape.state.subnet.flatMap(CIDR.networks)?.contains(where: { $0.contains(host) }) != true
    else { return false }
    return await HTTPProbe.isListening(host: "\(host)", port: shape.kubeletPort)
  }

  /// Deletes the Nodes that an earlier start ran on this machine and this start doesn't, so that their pods and volumes
  /// move at once.
  private func forgetFormerNodes(_ api: APIClient) async {
    // A store that loses its leader just now only delays this until the next start.
    for node in (try? await api.list(.nodes))?["items"].elements.map(NodeView.init) ?? []
    where !shape.nodes.contains(where: { $0.name == node.name }) {
      let files = "\(shape.directory)/pki/node-\(node.name)"
      guard Glibc.access(files + ".crt", F_OK) == 0, let heir = shape.nodes.first else { continue }
      if await runsElsewhere(node) {
        unlink(files + ".crt")
        continue
      }
      do {
        let volumes = try await LocalVolumes.move(
          of: node.name, below: shape.directory, to: heir.name, in: heir.directory, client: api)
        try await api.delete(.nodes, name: node.name)
        // The pods' processes have ended. The pod garbage collector can't know that, and would wait for the node to
        // return.
        let selector: String = FieldSelector.text("spec.nodeName", is: node.name)
        for pod in try await api.list(.pods, fieldSelector: selector)["items"].elements {
          let pod = AnyObjectView(pod)
          _ = try? await api.delete(.pods, namespace: pod.namespace, name: pod.name, uid: pod.uid, graceSeconds: 0)
        }
        let whose = volumes.isEmpty ? "" : "; \(heir.name) has its volumes now: \(volumes.joined(separator: ", "))"
        say(
          "removed node {node}, left from an earlier start{details}",
          metadata: ["node": "\(node.name)", "details": "\(whose)"])
      } catch {
        say(
          "cannot remove old node {node}; pods that use its volumes wait until the next start: {error}",
          metadata: ["node": "\(node.name)", "error": "\(error)"])
        continue
      }
      for path in [files + ".crt", files + ".key", "\(shape.directory)/node-\(node.name).kubeconfig"] { unlink(path) }
    }
  }
}
