import KubeAPI

/// What a StatefulSet's controller does next.
///
/// Pods have numbers and keep their names. In order (`OrderedReady`), each waits until those before it are
/// ready, and they go in the reverse order, one at a time; in `Parallel` none waits. A rolling update replaces
/// one pod at a time, or up to `maxUnavailable`, from the highest number down to the partition.
/// Source: Kubernetes, "StatefulSets".
public struct StatefulSetPlan: Sendable, Equatable {
  /// Numbers of pods to make, and whether each is of the new template.
  public var create: [Creation] = []
  public var delete: [String] = []
  /// Failed pods among those to delete, which are made anew.
  public var recreate: [String] = []
  /// The pods that no predecessor holds up. Only their labels are repaired, and only their claims get a new owner.
  var reached: Set<String> = []
  public var status: Value = [:]
  /// The status if the API server refuses the update's deletions.
  var statusAfterRefusal: Value = [:]
  public var checkAgainAfter: Int64?
  /// How many of the wanted pods are missing or unavailable, and how many an update allows.
  var unavailable: Int64 = 0
  var maxUnavailable: Int64 = 1

  public struct Creation: Sendable, Equatable {
    public var ordinal: Int64
    public var isNew: Bool
  }

  static let podNameLabel = "statefulset.kubernetes.io/pod-name"
  static let podIndexLabel = "apps.kubernetes.io/pod-index"

  /// - Parameters:
  ///   - pods: those that the StatefulSet controls.
  ///   - update: the name of the template's revision.
  ///   - hasCurrentRevision: whether the revision that the status calls current still exists.
  public static func decide(
    _ set: AnyObjectView, pods: [PodView], update: String, hasCurrentRevision: Bool = true,
    version: KubernetesVersion = .oldest, now: Timestamp
  ) -> StatefulSetPlan {
    var decision = Decision(set, pods, update, version, now)
    if !hasCurrentRevision { decision.current = update }
    if !set.isBeingDeleted { decision.run() }
    decision.writeStatus()
    return decision.plan
  }

  /// `recreate` and `create` in batches of 1, 2, 4 and more ordinals. An error ends the work after its batch, so a
  /// refused template is not sent for every replica.
  func batches(in set: AnyObjectView) -> [(delete: [String], create: [Creation])] {
    let start: Int64 = set.object["spec"]["ordinals"]["start"].integer ?? 0
    func batch(_ ordinal: Int64) -> Int { Int64.bitWidth - (ordinal - start + 1).leadingZeroBitCount }
    let deletions: [Int: [String]] = Dictionary(grouping: recreate) { batch(Self.ordinal(of: $0, in: set.name) ?? 0) }
    let creations: [Int: [Creation]] = Dictionary(grouping: create) { batch($0.ordinal) }
    return Set(deletions.keys).union(creations.keys).sorted().map { (deletions[$0] ?? [], creations[$0] ?? []) }
  }

  /// The labels that a pod has lost, or never had before its adoption; nil if it has them. Services select by them.
  static func missingLabels(of pod: PodView, in set: String) -> Value? {
    guard pod.labels[podNameLabel].string != pod.name, let ordinal = ordinal(of: pod.name, in: set) else { return nil }
    return [podNameLabel: Value(pod.name), podIndexLabel: Value("\(ordinal)")]
  }

  /// The number in a pod's name; nil for a name that isn't the set's.
  static func ordinal(of name: String, in set: String) -> Int64? {
    guard name.hasPrefix(set + "-") else { return nil }
    let digits = name.dropFirst(set.count + 1)
    guard let number = Int64(digits), number >= 0, String(number) == digits else { return nil }
    return number
  }

  /// Whether a set has a pod of this number.
  static func wants(_ set: AnyObjectView, ordinal: Int64) -> Bool {
    let start = set.object["spec"]["ordinals"]["start"].integer ?? 0
    let replicas = set.object["spec"]["replicas"].integer ?? 1
    return ordinal >= start && ordinal - start < replicas
  }

  /// The name of the revision that a pod was made of.
  static func revision(of pod: PodView, in set: String) -> String? {
    // Earlier versions wrote the end of the name only, as DaemonSets' pods have it.
    pod.labels[RevisionPlan.hashLabel].string.map { $0.hasPrefix(set + "-") ? $0 : "\(set)-\($0)" }
  }

  /// The claims of a pod, which outlive it: whoever is made in its place finds what it left.
  static func claims(of set: AnyObjectView, pod name: String) -> [Value] {
    let spec = set.object["spec"]
    return spec["volumeClaimTemplates"].elements.map { template in
      var claim = template
      claim["apiVersion"] = "v1"
      claim["kind"] = "PersistentVolumeClaim"
      claim["metadata"]["name"] = Value("\(template["metadata"]["name"].string ?? "")-\(name)")
      claim["metadata"]["namespace"] = Value(set.namespace)
      for label in spec["selector"]["matchLabels"].members { claim["metadata"]["labels"][label.key] = label.value }
      if spec["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete", AnyObjectView(claim).controller == nil
      {
        claim["metadata"]["ownerReferences"].append(OwnerReference(controller: set.object).value)
      }
      claim.remove("status")
      return claim
    }
  }

  /// A pod of a template.
  ///
  /// - Parameter revision: the name of the template's revision.
  static func pod(
    of set: AnyObjectView, _ ordinal: Int64, template: Value, revision: String
  ) -> Value {
    let name = "\(set.name)-\(ordinal)"
    var metadata: Value = ["name": Value(name), "namespace": Value(set.namespace)]
    metadata["generateName"] = Value("\(set.name)-")
    for part in ["labels", "annotations", "finalizers"] where !template["metadata"][part].isEmpty {
      metadata[part] = template["metadata"][part]
    }
    metadata["labels"][podNameLabel] = Value(name)
    metadata["labels"][podIndexLabel] = Value("\(ordinal)")
    metadata["labels"][RevisionPlan.hashLabel] = Value(revision)
    metadata["ownerReferences"] = [OwnerReference(controller: set.object).value]
    var spec = template["spec"]
    spec["hostname"] = Value(name)
    if let service = set.object["spec"]["serviceName"].string, !service.isEmpty {
      spec["subdomain"] = Value(service)
    }
    for claim in set.object["spec"]["volumeClaimTemplates"].elements.reversed() {
      let volume = claim["metadata"]["name"].string ?? ""
      let own: Value = ["name": Value(volume), "persistentVolumeClaim": ["claimName": Value("\(volume)-\(name)")]]
      spec["volumes"] = .array([own] + spec["volumes"].elements.filter { $0["name"].string != volume })
    }
    return ["apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec]
  }
}

extension StatefulSetPlan {
  /// One decision in the making.
  fileprivate struct Decision {
    let set: AnyObjectView
    let update: String
    var current: String
    let version: KubernetesVersion
    let now: Timestamp
    let minReadySeconds: Int64
    let start: Int64
    let replicas: Int64
    /// By number, lowest first.
    let pods: [(ordinal: Int64, pod: PodView)]
    var plan = StatefulSetPlan()

    init(_ set: AnyObjectView, _ pods: [PodView], _ update: String, _ version: KubernetesVersion, _ now: Timestamp) {
      self.set = set
      self.update = update
      self.version = version
      self.now = now
      let known = set.object["status"]["currentRevision"].string ?? ""
      current = known.isEmpty ? update : known
      minReadySeconds = set.object["spec"]["minReadySeconds"].integer ?? 0
      start = set.object["spec"]["ordinals"]["start"].integer ?? 0
      replicas = set.object["spec"]["replicas"].integer ?? 1
      self.pods = pods.compactMap { pod in
        StatefulSetPlan.ordinal(of: pod.name, in: set.name).map { ($0, pod) }
      }.sorted { $0.ordinal < $1.ordinal }
      plan.maxUnavailable = maxUnavailable
      plan.unavailable = replicas - Int64(self.pods.count { isWanted($0.ordinal) && isAvailable($0.pod) })
    }

    private var isOrdered: Bool { self.set.object["spec"]["podManagementPolicy"] != "Parallel" }
    private func hasTemplate(_ pod: PodView, _ revision: String) -> Bool {
      pod.labels[RevisionPlan.hashLabel].string == revision
        || StatefulSetPlan.revision(of: pod, in: set.name) == revision
    }
    private func isHealthy(_ pod: PodView) -> Bool {
      !pod.isBeingDeleted && pod.phase == .running && pod.isReady
    }
    private func isAvailable(_ pod: PodView) -> Bool {
      isHealthy(pod) && pod.isAvailable(minReadySeconds: minReadySeconds, now: now)
    }
    private func isWanted(_ ordinal: Int64) -> Bool { StatefulSetPlan.wants(set, ordinal: ordinal) }
    private var isOnDelete: Bool {
      self.set.object["spec"]["updateStrategy"]["type"] == "OnDelete"
    }
    private var partition: Int64 {
      self.set.object["spec"]["updateStrategy"]["rollingUpdate"]["partition"].integer ?? 0
    }

    /// Whether an update replaces an old pod that is unavailable at once, which costs no availability.
    private var replacesUnavailable: Bool { !isOrdered && version.has(.maxUnavailableStatefulSet) }

    /// How many of the first ordinals are recreated with the old template. A strategy without `rollingUpdate` has no
    /// partition, and goes by how far the update has come.
    private var heldBack: Int64 {
      if isOnDelete { return 0 }
      // An old pod is unavailable while it starts, so the update would delete it again and again.
      if replacesUnavailable { return partition }
      return set.object["spec"]["updateStrategy"]["rollingUpdate"].isNull
        ? set.object["status"]["currentReplicas"].integer ?? 0 : partition
    }

    mutating func run() {
      guard fill(), shrink(), !isOnDelete else { return }
      roll()
    }

    /// Makes what is missing.
    ///
    /// - Returns: whether all is there and (in order) ready, so that more may be done.
    private mutating func fill() -> Bool {
      let known = Dictionary(
        pods.map { ($0.ordinal, $0.pod) }, uniquingKeysWith: { first, _ in first })
      for ordinal in start..<(start + max(0, min(replicas, Int64(Int32.max)))) {
        guard let pod = known[ordinal] else {
          plan.create.append(Creation(ordinal: ordinal, isNew: ordinal - start >= heldBack))
          if isOrdered || plan.create.count >= 500 { return false }
          continue
        }
        if pod.isFinished, !pod.isBeingDeleted {
          plan.delete.append(pod.name)
          plan.recreate.append(pod.name)
          if isOrdered { return false }
          continue
        }
        if !isOrdered || pod.phase == .pending || isAvailable(pod) { plan.reached.insert(pod.name) }
        if isOrdered, !isAvailable(pod) {
          noteWait(pod)
          return false
        }
      }
      // No running pod goes while a wanted one may turn out to be refused.
      return plan.create.isEmpty && plan.recreate.isEmpty
    }

    private mutating func noteWait(_ pod: PodView) {
      guard pod.isReady, let since = pod.condition("Ready")?["lastTransitionTime"].timestamp else {
        return
      }
      let left = minReadySeconds - now.since(since).components.seconds
      if left > 0 { plan.checkAgainAfter = min(plan.checkAgainAfter ?? left, left) }
    }

    /// Deletes what is too many, the highest first.
    ///
    /// In order, a pod that isn't available holds that up until it is. Only the first one that isn't goes as it is: all
    /// that are wanted are, or nothing would be deleted now. A finished pod holds nothing up, since it would do so for
    /// ever.
    private mutating func shrink() -> Bool {
      let condemned = pods.filter { !isWanted($0.ordinal) }.reversed()
      plan.reached.formUnion(condemned.map(\.pod.name))
      let ailing = condemned.last { !isAvailable($0.pod) }
      for (ordinal, pod) in condemned {
        if pod.isBeingDeleted {
          if isOrdered { return false }
          continue
        }
        if isOrdered, !isAvailable(pod), !pod.isFinished, ordinal != ailing?.ordinal {
          noteWait(pod)
          return false
        }
        plan.delete.append(pod.name)
        if isOrdered { return false }
      }
      return condemned.isEmpty || !isOrdered
    }

    /// How many pods may be missing in an update. Source: Kubernetes, "StatefulSets", "Maximum unavailable Pods".
    private var maxUnavailable: Int64 {
      let amount = self.set.object["spec"]["updateStrategy"]["rollingUpdate"]["maxUnavailable"]
      return max(1, amount.scaled(to: replicas, roundsUp: false) ?? 1)
    }

    /// Replaces pods of the old template: one, or as many as may be missing.
    private mutating func roll() {
      if maxUnavailable > 1 || version.has(.maxUnavailableStatefulSet) { return rollSeveral() }
      for (ordinal, pod) in pods.reversed() where isWanted(ordinal) && ordinal >= start + partition {
        if !hasTemplate(pod, update), !pod.isBeingDeleted {
          plan.delete.append(pod.name)
          return
        }
        // One after the other: a pod that isn't well holds up those before it.
        if !isAvailable(pod) { return noteWait(pod) }
      }
    }

    private mutating func rollSeveral() {
      let wanted = pods.filter { isWanted($0.ordinal) }
      for (_, pod) in wanted where !isAvailable(pod) { noteWait(pod) }
      var old = wanted.reversed().filter { ordinal, pod in
        ordinal >= start + partition && !hasTemplate(pod, update) && !pod.isBeingDeleted
      }
      if replacesUnavailable {
        plan.delete += old.filter { !isAvailable($0.pod) }.map(\.pod.name)
        old.removeAll { !isAvailable($0.pod) }
      }
      plan.delete += old.prefix(Int(max(0, maxUnavailable - plan.unavailable))).map(\.pod.name)
    }

    mutating func writeStatus() {
      let ready: [PodView] = pods.map(\.pod).filter { $0.isReady && $0.phase == .running }
      let staying: [(ordinal: Int64, pod: PodView)] = pods.filter { !$0.pod.isBeingDeleted }
      let updated: Int = staying.count { hasTemplate($0.pod, update) }
      var currentCount: Int = staying.count { hasTemplate($0.pod, current) }
      var currentName = current
      let isComplete =
        (!isOnDelete || version.has(.onDeleteCurrentRevision)) && Int64(updated) == replicas
        && Int64(ready.count) == replicas
        && pods.count == updated
      if isComplete {
        currentName = update
        currentCount = updated
      }
      plan.status["observedGeneration"] = Value(set.generation)
      plan.status["replicas"] = Value(pods.count)
      for (name, count) in [
        ("readyReplicas", ready.count), ("currentReplicas", currentCount),
        ("updatedReplicas", updated),
      ] where count > 0 { plan.status[name] = Value(count) }
      plan.status["currentRevision"] = Value(currentName)
      plan.status["updateRevision"] = Value(update)
      plan.status["collisionCount"] = Value(
        set.object["status"]["collisionCount"].integer ?? 0)
      plan.status["availableReplicas"] = Value(
        ready.count { $0.isAvailable(minReadySeconds: minReadySeconds, now: now) })
      // Whoever becomes available does so by time alone.
      for pod in ready where minReadySeconds > 0 { noteWait(pod) }
      if !set.object["status"]["conditions"].isNull {
        plan.status["conditions"] = set.object["status"]["conditions"]
      }
      plan.statusAfterRefusal = plan.status
      // A pod that the update deletes may vanish at once, and `heldBack` must not bring its old template back.
      let replaced: Set<String> = Set(plan.delete).subtracting(plan.recreate)
      currentCount -= staying.count { replaced.contains($1.name) && isWanted($0) && hasTemplate($1, current) }
      plan.status["currentReplicas"] = currentCount > 0 ? Value(currentCount) : .null
    }
  }
}
