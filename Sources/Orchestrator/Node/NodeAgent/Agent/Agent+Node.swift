import ClusterHealth
import Containers
import Devices
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import PKI
import Primitives
import Synchronization

/// The node's own objects in the API: its Node and its Lease.
extension Agent {
  /// Registers the node, then keeps its status true.
  ///
  /// Once: whoever deletes a node that lives wants it gone until its agent is started anew, as in Kubernetes.
  ///
  /// - Throws: where this machine can't be a node of this cluster.
  func keepNode(port: Int) async throws {
    var isRegistered = false
    var hasWarned = false
    var isKnownToBeDeleted = false
    var lastReport: MonotonicTime?
    // What the agent wrote last, and what the API made of it. Quantities, for one, come back in another spelling.
    var (lastStatus, lastStored): (Value, Value) = (.null, .null)
    var wasUnschedulable = false
    func tell(of node: Value, _ state: String) {
      events.record(node, .normal, reason: state, message: "Node \(settings.nodeName) status is now: \(state)")
    }
    while !Task.isCancelled {
      var facts = settings.facts ?? .read(directory: settings.directory, addresses: settings.addresses)
      if settings.facts == nil { facts.hugePages = .read() }
      let images = (try? await runtime.listImages()) ?? []
      var node = NodeObject(
        name: settings.nodeName, port: port, runtimeVersion: runtime.version,
        version: client.servedVersion.current, images: images,
        podCIDRs: settings.assignedPodCIDR == nil ? runtime.network?.settings.blocks ?? settings.podCIDRs : [],
        pressures: pressure.conditions, registration: settings.registration,
        externalAddresses: settings.externalAddresses, networkOutage: await pathMonitor?.outage)
      node.notReadyMessage = notReadyMessage
      node.machineProblem = machineProblem.withLock { $0 }
      var delay = settings.statusInterval
      do {
        if !isRegistered {
          try await register(node, facts)
          isRegistered = true
        }
        let known = try await client.get(.nodes, name: settings.nodeName)
        try checkPodCIDR(given: CIDR.allAssigned(to: known))
        let uid = known["metadata"]["uid"]
        if nodeReference.withLock({ $0["metadata"]["uid"] }) != uid {
          nodeReference.withLock { $0["metadata"]["uid"] = uid }
          // The lease names its owner at once. Where this fails, its next renewal does.
          _ = try? await within(Limits.retry) { try await self.writeLease() }
        }
        try await announceServingKey(on: known)
        if let patch: Value = node.platformPatch(for: known, facts) {
          try await client.patch(.nodes, name: settings.nodeName, .merge, patch)
        }
        try await syncNetwork(with: known)
        node.notReadyMessage = notReadyMessage
        // The client learns it with its first request.
        node.version = client.servedVersion.current
        versions.continuation.yield(node.version)
        let isReady = node.notReadyMessage == nil && node.machineProblem == nil
        if lastReport == nil {
          events.record(known, .normal, reason: "Starting", message: "Starting kubelet.")
          reportMissingTaints(of: known)
        }
        // What `kubectl cordon` and `uncordon` change.
        if NodeView(known).isUnschedulable != wasUnschedulable {
          wasUnschedulable.toggle()
          tell(of: known, wasUnschedulable ? "NodeNotSchedulable" : "NodeSchedulable")
        }
        var status = await devices.advertising(in: node.status(facts, previous: known["status"], now: .wallClock()))
        // Those of an earlier runtime go.
        if known["status"].has("runtimeHandlers") { status.set("runtimeHandlers", to: .null) }
        for member in runtime.features.members where !member.value.isEmpty { status[member.key] = member.value }
        let comparable: Value = NodeObject.comparable(status)
        let isOverwritten: Bool = NodeObject.comparable(known["status"]) != lastStored
        let isDue = lastReport.map { MonotonicTime.now - $0 >= Limits.statusReport } ?? true
        if isDue || comparable != lastStatus || isOverwritten || !NodeView(known).isReady {
          lastStored = NodeObject.comparable(try await publish(status, over: known)["status"])
          if let boot: String = known["status"]["nodeInfo"]["bootID"].string, !boot.isEmpty, boot != facts.bootID {
            let message: String = "Node \(settings.nodeName) has been rebooted, boot id: \(facts.bootID)"
            events.record(known, .warning, reason: "Rebooted", message: message)
          }
          if lastReport == nil || NodeView(known).isReady != isReady {
            tell(of: known, isReady ? "NodeReady" : "NodeNotReady")
          }
          for kind in Pressure.allCases
          where lastReport == nil || NodeObject.has(kind, status) != NodeObject.has(kind, known["status"]) {
            tell(of: known, "Node" + kind.words(isOn: NodeObject.has(kind, status)).reason)
          }
          lastReport = .now
          lastStatus = comparable
        }
        await mirrors.retryRemovals()
        try await localVolumes.trash.correct(NodeView(known))
        hasWarned = false
        isKnownToBeDeleted = false
      } catch let error as StatusError where error.code == 404 {
        // It may come back, with a backup of the store say.
        if !isKnownToBeDeleted {
          logger.warning(
            "node {node} was deleted; restart the node agent to register it again",
            metadata: ["node": "\(settings.nodeName)"])
        }
        isKnownToBeDeleted = true
      } catch let error as RuntimeError {
        throw error
      } catch {
        // Once: an API server that is away is away for every try.
        if !hasWarned {
          logger.warning("the node's status could not be written: {error}", metadata: ["error": "\(error)"])
        }
        hasWarned = true
        delay = Limits.retry
      }
      await pressure.sleep(for: delay, while: node.pressures)
    }
  }

  /// The patch replaces all conditions, so it carries along those that others, such as a problem detector, have written
  /// since `node` was read.
  ///
  /// - Returns: the Node as it was stored.
  private func publish(_ status: Value, over node: Value) async throws -> Value {
    var (status, node, attempt): (Value, Value, Int) = (status, node, 0)
    while true {
      attempt += 1
      let patch: Value = ["metadata": ["resourceVersion": node["metadata"]["resourceVersion"]], "status": status]
      do {
        return try await client.patch(.nodes, name: settings.nodeName, .merge, patch, subresource: "status")
      } catch let error as StatusError where error.code == 409 && attempt < Limits.statusAttempts {
        let current: Value = try await client.get(.nodes, name: settings.nodeName)
        status["conditions"] = KubePodAPI.conditions(
          status["conditions"], after: node["status"]["conditions"], now: current["status"]["conditions"])
        node = current
      }
    }
  }

  /// A warning, not a failure: controllers remove start-up taints on purpose.
  private func reportMissingTaints(of node: Value) {
    let keys = settings.registration.missingTaints(of: node).joined(separator: ", ")
    guard !keys.isEmpty else { return }
    let message = "--register-with-taints applies only to a new Node, and this one lacks \(keys): use 'kubectl taint'"
    logger.warning("{warning}", metadata: ["msg": "check the configuration", "warning": "\(message)"])
    events.record(node, .warning, reason: "TaintsNotApplied", message: message)
  }

  /// Tells the API server by which key it knows this node's port, while no authority vouches for that.
  private func announceServingKey(on node: Value) async throws {
    let hash = CertificateText.selfSignedKeyHash(servedCertificate.withLock { $0 })
    guard node["metadata"]["annotations"][CertificateText.servingKeyAnnotation].string != hash else { return }
    var annotations: Value = [:]
    annotations.set(CertificateText.servingKeyAnnotation, to: hash.map { Value($0) } ?? .null)
    try await client.patch(.nodes, name: settings.nodeName, .merge, ["metadata": ["annotations": annotations]])
  }

  private func register(_ node: NodeObject, _ facts: MachineFacts) async throws {
    try checkPodCIDR(given: try await settings.assignedPodCIDR?.current() ?? [])
    // What a flag says is better refused before it stands in the API.
    try await checkOtherNodes()
    do {
      try await client.create(.nodes, node.object(facts, now: .wallClock()))
      logger.info("registered node {node}", metadata: ["node": "\(settings.nodeName)"])
    } catch let error as StatusError where error.code == 409 {
      try await client.patch(
        .nodes, name: settings.nodeName, .merge, ["metadata": ["labels": node.labels(facts)]])
      if let block = node.podCIDRs.first {
        // It is written once: where another block was given before, the API server refuses.
        try await client.patch(
          .nodes, name: settings.nodeName, .merge,
          ["spec": ["podCIDR": Value(block.description), "podCIDRs": Value(node.podCIDRs.map(\.description))]])
      }
    }
    // Again, now that others see it: of two nodes that come at once with the same block, one at least sees the other.
    if !node.podCIDRs.isEmpty { try await checkOtherNodes() }
    // One from the time when the block was another node's would come before the way to the bridge.
    for block in runtime.network?.settings.blocks ?? [] { runtime.network?.deleteRoute(to: block) }
  }

  /// Pods run here with addresses of the block with which the agent started. Where the controllers have given the node
  /// another one since, for instance after it was deleted, the old one may be another node's.
  ///
  /// - Parameter blocks: the node's in the API.
  private func checkPodCIDR(given blocks: [CIDR]) throws {
    guard settings.assignedPodCIDR != nil, !blocks.isEmpty, let own = runtime.network?.settings.blocks, blocks != own
    else { return }
    throw RuntimeError(
      .network,
      "this node's pod CIDR is now \(blocks.listed) (was \(own.listed)): restart the node agent")
  }

  /// Two nodes with the same addresses for their pods would take each other's traffic.
  private func checkOtherNodes() async throws {
    guard let blocks = runtime.network?.settings.blocks, try await client.mayList(.nodes) else { return }
    let nodes = try await client.list(.nodes)["items"].elements
    for node in nodes {
      guard let name = node["metadata"]["name"].string, name != settings.nodeName,
        let other = CIDR.allAssigned(to: node).first(where: { blocks.contains(where: $0.overlaps) })
      else { continue }
      // A block that stands in the API can't be changed there.
      let isWritten = nodes.contains {
        $0["metadata"]["name"].string == settings.nodeName && CIDR.assigned(to: $0) != nil
      }
      let advice =
        isWritten
        ? "delete node \(settings.nodeName) and restart its agent, with a different --pod-cidr if that flag is set"
        : "give this node a different range with --pod-cidr"
      throw RuntimeError(.network, "node \(name) already uses the pod CIDR \(other): \(advice)")
    }
  }

  /// Renews the lease by which the control plane sees that the node lives.
  func keepLease() async {
    while !Task.isCancelled {
      var delay = Duration.seconds(settings.leaseSeconds) / 4
      do {
        // A server that hangs behind a balancer must not cost the node its life, nor keep the connections to it. Of
        // several known ones the client turns to the next by itself, a little earlier.
        if try await within(delay + .seconds(2), { try await self.writeLease() }) == nil {
          client.reconnect()
          delay = Limits.retry
        }
      } catch {
        logger.debug("the lease could not be renewed: {error}", metadata: ["error": "\(error)"])
        delay = Limits.retry
      }
      // Jitter: nodes that were answered together must not all come back at one moment.
      try? await Task.pause(for: delay * Double.random(in: 0.96...1, using: &HostRandom.source))
    }
  }

  private func writeLease() async throws {
    let spec: Value = [
      "holderIdentity": Value(settings.nodeName), "leaseDurationSeconds": Value(settings.leaseSeconds),
      "renewTime": Value(Timestamp.wallClock().microDescription),
    ]
    let namespace = "kube-node-lease"
    var metadata: Value = ["name": Value(settings.nodeName), "namespace": Value(namespace)]
    if let machine = settings.machineName, let time = spec["renewTime"].string {
      metadata["annotations"] = MachineMark.annotations(machine: machine, renewTime: time)
    }
    // The lease goes with its node, once that is known.
    if let uid = nodeReference.withLock({ $0["metadata"]["uid"].string }), uid != settings.nodeName {
      metadata["ownerReferences"] = [
        ["apiVersion": "v1", "kind": "Node", "name": Value(settings.nodeName), "uid": Value(uid)]
      ]
    }
    do {
      try await client.patch(
        .leases, namespace: namespace, name: settings.nodeName, .merge, ["metadata": metadata, "spec": spec])
    } catch let error as StatusError where error.code == 404 {
      try await client.create(
        .leases, namespace: namespace,
        ["apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec])
    }
  }
}
