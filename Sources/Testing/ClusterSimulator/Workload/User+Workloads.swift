import KubeAPI
import KubeClient
import SimulatedMachines

/// Workloads, with the fields that change their controllers' behaviour drawn at random.
extension User {
  func useDeployment() async throws {
    let (surge, unavailable): (Value, Value) = pick((1, 0), (1, 1), (0, 1), ("50%", "25%"))
    let strategy: Value =
      oneIn(5) ? ["type": "Recreate"] : ["rollingUpdate": ["maxSurge": surge, "maxUnavailable": unavailable]]
    let fields: Value = [
      "replicas": 3, "strategy": strategy, "minReadySeconds": pick(0, 0, 8), "revisionHistoryLimit": pick(0, 1, 10),
      "progressDeadlineSeconds": pick(15, 600),
    ]
    try await manage(.deployments, Manifest.workload("web", fields), or: ["paused": Value(oneIn(3))])
  }

  /// Does what `kubectl replace --force` does. The new Deployment's first ReplicaSet then has the name of one that the
  /// garbage collector is about to delete.
  func replaceDeployment() async throws {
    _ = try? await client.delete(.deployments, namespace: namespace, name: "web", propagation: "Background")
    // A second ReplicaSet of one pod would be within the allowed surge.
    try await client.create(.deployments, namespace: namespace, Manifest.workload("web", ["replicas": 2]))
  }

  func useStatefulSet() async throws {
    func retention() -> Value { ["whenScaled": pick("Retain", "Delete"), "whenDeleted": pick("Retain", "Delete")] }
    let rolling: Value = [
      "type": "RollingUpdate",
      "rollingUpdate": ["partition": pick(0, 0, 1, 2), "maxUnavailable": pick(1, 1, 1, 2, "70%")],
    ]
    let fields: Value = [
      "replicas": pick(2, 3), "podManagementPolicy": pick("Parallel", "OrderedReady"), "minReadySeconds": pick(0, 0, 8),
      "ordinals": ["start": pick(0, 0, 0, 1)], "updateStrategy": oneIn(5) ? ["type": "OnDelete"] : rolling,
      "persistentVolumeClaimRetentionPolicy": retention(),
      "volumeClaimTemplates": [Manifest.claim("data", className: pick("local", "disks"))],
    ]
    try await manage(
      .statefulSets, Manifest.workload("db", pod: Manifest.podSpec(mounts: true), fields),
      or: pick(["updateStrategy": rolling], ["persistentVolumeClaimRetentionPolicy": retention()]))
  }

  func useDaemonSet() async throws {
    let limits: Value = pick(["maxUnavailable": 1], ["maxUnavailable": 2], ["maxUnavailable": 0, "maxSurge": 1])
    let strategy: Value = oneIn(5) ? ["type": "OnDelete"] : ["rollingUpdate": limits]
    var pod: Value = Manifest.podSpec()
    if namespace != Manifest.namespaces[0] {
      pod["nodeSelector"] = Manifest.pool
      try await relabelNode()
    }
    let fields: Value = ["updateStrategy": strategy, "minReadySeconds": pick(0, 0, 8)]
    try await manage(.daemonSets, Manifest.workload("agent", pod: pod, fields))
  }

  func useJob() async throws {
    let job: Value = Self.job(pick("batch-a", "batch-b"), completions: pick(1, 2, 4))
    guard let found: AnyObjectView = find(.jobs, job), found.endTime == nil, !oneIn(3) else {
      return try await toggle(.jobs, job)
    }
    let change: Value = pick(["suspend": Value(oneIn(3))], ["parallelism": pick(1, 2, 3)])
    try await client.patch(.jobs, namespace: namespace, name: found.name, .merge, ["spec": change])
  }

  func useCronJob() async throws {
    if oneIn(4) { return try await editSchedule() }
    var template: Value = Self.job("cron", completions: 1)
    template["metadata"].remove("name")
    template["spec"].remove("ttlSecondsAfterFinished")
    var spec: Value = [
      "schedule": "* * * * *", "timeZone": "UTC", "concurrencyPolicy": pick("Allow", "Forbid", "Replace"),
      "successfulJobsHistoryLimit": pick(0, 1), "failedJobsHistoryLimit": pick(0, 1), "jobTemplate": template,
    ]
    if oneIn(3) { spec["startingDeadlineSeconds"] = 15 }
    try await toggle(.cronJobs, Manifest.object("cron", spec), deletesOneIn: 12)
    try await client.patch(
      .cronJobs, namespace: namespace, name: "cron", .merge, ["spec": ["suspend": Value(oneIn(6))]])
  }

  private static func job(_ name: String, completions: Int) -> Value {
    var spec: Value = ["completions": Value(completions), "parallelism": 2, "backoffLimit": pick(0, 2, 100)]
    if oneIn(2) {
      spec["completionMode"] = "Indexed"
      if oneIn(3) { (spec["backoffLimitPerIndex"], spec["backoffLimit"]) = (pick(0, 1), 100) }
    }
    if oneIn(3) {
      spec["podFailurePolicy"]["rules"] = [
        ["action": "FailJob", "onExitCodes": ["operator": "In", "values": [Value(Behaviour.fatalCode)]]],
        ["action": "Ignore", "onPodConditions": [["type": "DisruptionTarget"]]],
      ]
    } else if oneIn(3) {
      spec["podReplacementPolicy"] = "Failed"
    }
    if oneIn(5) { spec["activeDeadlineSeconds"] = 30 }
    if oneIn(4) { spec["ttlSecondsAfterFinished"] = 10 }
    var pod: Value = Manifest.podSpec(ends: true)
    pod["containers"][0]["image"] = pick(Behaviour.sound, .sound, .slow, .crashing, .crashing).image
    return Manifest.workload(name, pod: pod, spec)
  }

  /// Scales or rolls a workload, makes another change to its spec, or toggles it.
  func manage(_ type: ResourceType, _ manifest: Value, or change: Value? = nil) async throws {
    guard let found: AnyObjectView = find(type, manifest), !oneIn(4) else { return try await toggle(type, manifest) }
    var spec: Value =
      found.spec.has("replicas") && oneIn(2) ? ["replicas": pick(0, 1, 2, 3, 4)] : ["template": Behaviour.newTemplate]
    if let change, oneIn(5) { spec = change }
    try await client.patch(type, namespace: namespace, name: found.name, .strategicMerge, ["spec": spec])
  }

  // MARK: Placement

  /// Toggles pods that use anti-affinity, affinity to the anti-affine pods, topology spread, or a node selector.
  func placePods() async throws {
    func term(_ app: Value) -> Value {
      ["topologyKey": "kubernetes.io/hostname", "labelSelector": ["matchLabels": ["app": app]]]
    }
    let app: String = pick("apart", "near", "spread", "selective")
    var spec: Value = Manifest.podSpec()
    switch app {
    case "apart": spec["affinity"]["podAntiAffinity"][Placement.required] = [term("apart")]
    case "near": spec["affinity"]["podAffinity"][Placement.required] = [term("apart")]
    case "spread":
      var constraint: Value = term("spread")
      (constraint["maxSkew"], constraint["whenUnsatisfiable"]) = (1, "DoNotSchedule")
      spec["topologySpreadConstraints"] = [constraint]
    default:
      spec["nodeSelector"] = Manifest.pool
      try await relabelNode()
    }
    var pod: Value = Manifest.object(app, spec)
    for _ in 0..<2 {
      pod["metadata"]["name"] = Value("\(app)-\(world.dice.below(4))")
      try await toggle(.pods, pod)
    }
  }

  private func relabelNode() async throws {
    guard let node: AnyObjectView = pick(from: state.all("Node")) else { return }
    let labels: Value = oneIn(3) ? ["pool": "other"] : Manifest.pool
    try await client.patch(.nodes, name: node.name, .merge, ["metadata": ["labels": labels]])
  }
}
