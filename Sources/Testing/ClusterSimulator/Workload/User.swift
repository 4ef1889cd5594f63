import KubeAPI
import KubeClient
import SimulatedMachines

/// One user's visit: a few requests, none of which is repeated after an error. Names come from small sets, so objects
/// are often recreated under a name that some cache still knows.
struct User {
  enum Activity: CaseIterable {
    case deployment, statefulSet, daemonSet, job, cronJob, service, deletePod, evict, drain, taint, resize
    case trustBundles, certificateRequest, migration, autoscaler
    case largePod, claim, owners, oddOwners, journal, namespace, devices, restartRules, placement, replace
    case deviceTaints
    case harmfulDaemon, statefulSetMistake, preemption, pinnedPods, serviceRange

    /// The activities of a run that names none. `replace` only repeats one step of `deployment`, to reach its races.
    static let usual: [Activity] = allCases.filter { $0 != .replace }
  }

  let client: APIClient
  let state: ClusterState
  let requests: RequestChecker
  let namespace: String = Manifest.namespaces[oneIn(4) ? 1 : 0]

  func carryOut(_ activity: Activity) async throws {
    if [.service, .deletePod, .evict, .drain, .taint, .resize].contains(activity),
      state.find("Deployment", namespace, named: "web") == nil
    {
      return try await carryOut(.deployment)
    }
    switch activity {
    case .deployment: try await useDeployment()
    case .replace: try await replaceDeployment()
    case .autoscaler: try await useAutoscaler()
    case .statefulSet: try await useStatefulSet()
    case .daemonSet: try await useDaemonSet()
    case .harmfulDaemon: try await releaseHarmfulDaemon()
    case .statefulSetMistake: try await mishandleStatefulSet()
    case .job: try await useJob()
    case .cronJob: try await useCronJob()
    case .placement: try await placePods()
    case .pinnedPods: try await pinPods()
    case .preemption: try await preemptForAntiAffinity()
    case .service:
      let app: String = pick("web", "db", "agent")
      let spec: Value = ["type": "NodePort", "selector": ["app": Value(app)], "ports": [["port": 80]]]
      try await toggle(.services, Manifest.object(app, spec))
    case .serviceRange: try await useServiceRange()
    case .deletePod:
      if let pod = pick(from: state.pods) { try await client.delete(.pods, namespace: pod.namespace, name: pod.name) }
    case .evict:
      let budget: Value = ["minAvailable": 2, "selector": ["matchLabels": ["app": "web"]]]
      _ = try? await client.create(.disruptionBudgets, namespace: namespace, Manifest.object("web", budget))
      await evict(state.pods.filter { $0.app == "web" && $0.namespace == namespace })
    case .drain:
      guard let node = pick(from: state.all("Node")) else { return }
      let cordons: Bool = node.spec["unschedulable"] != true
      try await client.patch(.nodes, name: node.name, .merge, ["spec": ["unschedulable": Value(cordons)]])
      if cordons { await evict(state.pods.filter { $0.nodeName == node.name && $0.app != "agent" }) }
    case .taint:
      guard var node = pick(from: state.all("Node"))?.object else { return }
      let others: [Value] = node["spec"]["taints"].elements.filter { $0["key"].string != Manifest.userTaint }
      let taint: Value = [
        "key": Value(Manifest.userTaint), "value": Value(world.uptime.clockText),
        "effect": pick("PreferNoSchedule", "PreferNoSchedule", "NoSchedule", "NoExecute"),
      ]
      node["spec"]["taints"] = .array(others + [taint])
      try await client.update(.nodes, node)
    case .resize:
      guard let pod = pick(from: state.pods) else { return }
      let change: Value = [
        "op": "replace", "path": "/spec/containers/0/resources/requests/cpu", "value": pick("10m", "20m"),
      ]
      try await client.patch(.pods, namespace: pod.namespace, name: pod.name, .json, [change], subresource: "resize")
    case .largePod: try await runLargePods()
    case .claim: try await useClaim()
    case .devices: try await useDevices()
    case .deviceTaints: try await taintDevices()
    case .restartRules:
      guard state.all("Node").contains(where: { $0.status.has("declaredFeatures") }) else { return }
      try await manage(.deployments, RestartRules.deployment)
    case .trustBundles: try await useTrustBundles()
    case .certificateRequest: try await requestPodCertificate()
    case .migration: try await migrateGadgets()
    case .owners: try await buildFamily()
    case .oddOwners: try await nameOddOwner()
    case .journal: await writeJournal()
    case .namespace:
      try await toggle(.namespaces, Manifest.object(Manifest.namespaces[1]))
      try await buildFamily()
    }
  }

  // MARK: Workloads

  func find(_ type: ResourceType, _ manifest: Value) -> AnyObjectView? {
    state.find(type.kind.kind, type.isNamespaced ? namespace : "", named: AnyObjectView(manifest).name)
  }

  /// Creates an object that is missing. One that exists may be deleted, and may be created again at once.
  func toggle(_ type: ResourceType, _ manifest: Value, deletesOneIn: UInt64 = 2) async throws {
    let namespace: String? = type.isNamespaced ? namespace : nil
    if let found = find(type, manifest) {
      guard !found.isBeingDeleted, oneIn(deletesOneIn) else { return }
      let hasDependents: Bool = !type.kind.group.isEmpty || type == .configMaps
      try await client.delete(
        type, namespace: namespace, name: found.name,
        propagation: hasDependents ? pick("Background", "Foreground", "Orphan") : nil)
      if oneIn(2) { return }
    }
    try await client.create(type, namespace: namespace, manifest)
  }

  private func evict(_ pods: [PodView]) async {
    await withDiscardingTaskGroup { [client] group in
      for pod in pods {
        let eviction: Value = ["apiVersion": "policy/v1", "kind": "Eviction", "metadata": ["name": Value(pod.name)]]
        group.addTask {
          _ = try? await client.create(
            .pods, namespace: pod.namespace, eviction, name: pod.name, subresource: "eviction")
        }
      }
    }
  }

  /// Toggles large pods, which compete for the nodes' memory and for the quota.
  private func runLargePods() async throws {
    for _ in 0..<3 {
      var spec: Value = Manifest.podSpec(ends: oneIn(4), memory: pick("1500Mi", "3Gi", "3Gi"))
      if oneIn(4) { spec["volumes"] = [["name": "unused", "secret": ["secretName": "missing"]]] }
      spec["priorityClassName"] = pick(nil, nil, "urgent", "patient")
      let pod: Value = Manifest.object("large-\(world.dice.below(6))", spec)
      for _ in 0..<pick(1, 1, 2) { try await toggle(.pods, pod) }
    }
  }

  // MARK: Volumes

  private func useClaim() async throws {
    let className: String = pick("local", "disks")
    var claim: Value = Manifest.claim(className, className: className)
    if oneIn(10) { claim["spec"]["volumeName"] = "static" }
    if className == "local", oneIn(10) {
      claim["spec"]["dataSource"] = ["kind": "PersistentVolumeClaim", "name": "disks"]
    }
    guard let found = find(.volumeClaims, claim), oneIn(3) else {
      _ = try? await client.create(.volumeClaims, namespace: namespace, claim)
      return try await togglePod(ofClaim: className)
    }
    try await client.delete(.volumeClaims, namespace: namespace, name: found.name)
    try await world.sleep(for: .seconds(1))
    await evict(state.pods.filter { $0.app == className && $0.namespace == namespace })
    // The deletion was a mistake: an operator tries to rescue the volume.
    guard let volume = found.spec["volumeName"].string else { return }
    guard oneIn(2) else { return className == "local" ? try await undelete(volume, of: claim) : () }
    for _ in 0..<3_000 where state.find("PersistentVolume", named: volume)?.status["phase"] == "Bound" {
      try await world.sleep(for: .milliseconds(10))
    }
    try await client.patch(.volumes, name: volume, .merge, ["spec": ["persistentVolumeReclaimPolicy": "Retain"]])
  }

  private func togglePod(ofClaim name: String) async throws {
    var spec: Value = Manifest.podSpec(ends: oneIn(2), mounts: true)
    spec["volumes"] = [["name": "data", "persistentVolumeClaim": ["claimName": Value(name)]]]
    var pod: Value = Manifest.object(name, spec)
    pod["metadata"]["name"] = Value("\(name)-\(pick(1, 2))")
    try await toggle(.pods, pod)
  }

  /// Applies what `martlet undelete` would print, as soon as the node has deleted the volume.
  private func undelete(_ name: String, of claim: Value) async throws {
    guard let past = state.find("PersistentVolume", named: name), past.spec.has("local") else { return }
    for _ in 0..<3_000 where state.find(uid: past.uid) != nil { try await world.sleep(for: .milliseconds(10)) }
    var volume: Value = ["spec": past.spec]
    for key in ["name", "labels", "annotations"] { volume["metadata"][key] = past.object["metadata"][key] }
    for key in ["uid", "resourceVersion"] { volume["spec"]["claimRef"].remove(key) }
    try await client.create(.volumes, volume)
    var claim: Value = claim
    claim["spec"].remove("dataSource")
    claim["spec"]["volumeName"] = Value(name)
    try await client.create(.volumeClaims, namespace: namespace, claim)
    try await togglePod(ofClaim: "local")
  }

  // MARK: Custom resources

  /// An owner gets a dependent of another kind, and may be deleted right after.
  private func buildFamily() async throws {
    func manifest(_ type: ResourceType) -> Value {
      type == .configMaps ? Manifest.object("family") : Manifest.widget("family")
    }
    let types: [ResourceType] = [.configMaps, Manifest.widgets].shuffled(using: &world.dice)
    _ = try? await client.create(types[0], namespace: namespace, manifest(types[0]))
    guard let owner = find(types[0], manifest(types[0])), !owner.isBeingDeleted else { return }
    var dependent: Value = manifest(types[1])
    dependent["metadata"]["name"] = Value("child-\(world.uptime.clockText)")
    dependent["metadata"]["ownerReferences"] = [OwnerReference(controller: owner.object).value]
    try await client.create(types[1], namespace: namespace, dependent)
    try await toggle(types[0], manifest(types[0]))
  }

  /// Writes that are not idempotent.
  private func writeJournal() async {
    let namespace: String = Manifest.namespaces[0]
    await requests.track { entry in
      let append: Value = [["op": "add", "path": "/spec/entries/-", "value": entry]]
      try await client.patch(Manifest.widgets, namespace: namespace, name: "journal", .json, append)
    }
    await requests.track { entry in
      guard var journal = state.find("Widget", namespace, named: "journal")?.object else { return }
      journal["spec"]["entries"].append(entry)
      try await client.update(Manifest.widgets, journal)
    }
    await requests.track { entry in
      var page: Value = Manifest.widget("journal")
      (page["metadata"]["name"], page["metadata"]["generateName"], page["spec"]["entries"]) = (nil, "journal-", [entry])
      try await client.create(Manifest.widgets, namespace: namespace, page)
    }
  }

  /// Frees a dead machine's volumes and deletes its Node, but only once the cluster has evicted its pods.
  func removeNode(named name: String) async throws {
    guard let node = state.find("Node", named: name), node.condition("Ready")?["status"] == "Unknown",
      !state.pods.contains(where: { $0.nodeName == name && $0.isActive && $0.app != "agent" })
    else { return }
    let taint: Value = ["key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"]
    if !state.all("VolumeAttachment").contains(where: { $0.spec["nodeName"].string == name }) {
      try await client.delete(.nodes, name: name)
    } else if !NodeView(node.object).taints.contains(where: { $0["key"] == taint["key"] }) {
      var tainted: Value = node.object
      tainted["spec"]["taints"].append(taint)
      try await client.update(.nodes, tainted)
    }
  }

  /// Undoes what keeps a cluster from coming to rest.
  func finishWork() async throws {
    for node in state.all("Node") where node.spec["unschedulable"] == true {
      try await client.patch(.nodes, name: node.name, .merge, ["spec": ["unschedulable": false]])
    }
    for var node in state.all("Node").map(\.object) {
      let taints: [Value] = node["spec"]["taints"].elements
      let kept: [Value] = taints.filter { $0["key"].string != Manifest.userTaint || $0["effect"] == "PreferNoSchedule" }
      node["spec"]["taints"] = .array(kept)
      if kept != taints { try await client.update(.nodes, node) }
    }
    for (type, field) in [(ResourceType.deployments, "paused"), (.jobs, "suspend")] {
      for held in state.all(type.kind.kind) where held.spec[field] == true {
        try await client.patch(type, namespace: held.namespace, name: held.name, .merge, ["spec": [field: false]])
      }
    }
    for cron in state.all("CronJob") where cron.spec["suspend"] != true {
      try await client.patch(.cronJobs, namespace: cron.namespace, name: cron.name, .merge, ["spec": ["suspend": true]])
    }
  }
}
