import KubeAPI
import KubeSchema
import Primitives

/// What a Deployment's controller does next: one step of a rollout, and the status to show.
///
/// ## The problem
/// A Deployment owns a ReplicaSet for each version of its pod template. Going from one version to the next
/// must keep at least `replicas - maxUnavailable` pods available and at most `replicas + maxSurge` alive,
/// whatever happens meanwhile: a new template in the middle of a rollout, pods that never become ready, a
/// change of `replicas`, a pause.
///
/// ## The design
/// `decide` looks only at the objects as they are now and returns the next step; when its effect shows in
/// the cache it is called again. No step builds on an earlier call, so a restart in the middle does
/// no harm. Each step is safe by itself: it never goes below the minimum or above the maximum, counting
/// pods that exist but aren't available as unavailable.
///
/// ## Example
/// Three replicas, surge 1, unavailable 0 (25 % of 3, rounded down), template changed:
///
///     old 3/3 ─ create new with 1 ─▶ old 3, new 1/0 ─ (new pod ready) ─▶ old 2, new 1/1
///      ─▶ old 2, new 2/1 ─▶ old 1, new 2/2 ─▶ ... ─▶ old 0, new 3/3
///
/// Source: Kubernetes, "Deployments".
public struct DeploymentPlan: Sendable, Equatable {
  public enum Step: Sendable, Equatable {
    /// Create this ReplicaSet.
    case create(Value)
    /// Set a ReplicaSet's number of replicas and its annotations about the Deployment.
    case scale(name: String, replicas: Int64, desired: Int64, maximum: Int64)
    /// Set annotations of the new ReplicaSet, its revision among them, and how long its pods must have been
    /// ready (nil: as it is).
    case align(name: String, annotations: Value, minReadySeconds: Int64?)
    /// Delete a ReplicaSet that the history has no room for.
    case delete(name: String, uid: String)
  }

  public var steps: [Step] = []
  /// The revision annotation that the Deployment should carry; nil if it is right.
  public var revision: String?
  public var status: Value
  /// Seconds until time alone may change the status; nil if only events can.
  public var checkAgainAfter: Int64?

  static let revisionKey = "deployment.kubernetes.io/revision"
  /// The revisions that a ReplicaSet had before rollbacks made it the newest again, oldest first.
  static let historyKey = "deployment.kubernetes.io/revision-history"
  /// The most characters of that list: of a longer one the oldest are forgotten.
  static let historyLength = 2_000
  static let desiredKey = "deployment.kubernetes.io/desired-replicas"
  static let maximumKey = "deployment.kubernetes.io/max-replicas"
  static let hashLabel = "pod-template-hash"
  /// Annotations of a Deployment that speak of itself alone; all others are copied to its new ReplicaSet
  /// (`kubernetes.io/change-cause`, which `kubectl rollout history` shows, is one).
  static let ownAnnotations: Set<String> = [
    "kubectl.kubernetes.io/last-applied-configuration", revisionKey, historyKey, desiredKey,
    maximumKey, AnnotatedRollback.key,
  ]
}

extension DeploymentPlan {
  /// Decides the next step.
  ///
  /// - Parameters:
  ///   - deployment: as it is in the cache.
  ///   - replicaSets: those that it controls.
  ///   - runningOldPods: whether a pod of an old ReplicaSet still exists, which `Recreate` waits for.
  public static func decide(
    _ deployment: DeploymentView, replicaSets: [ReplicaSetView], runningOldPods: Bool,
    now: Timestamp
  ) -> DeploymentPlan {
    decide(
      Rollout(deployment, replicaSets), runningOldPods: runningOldPods, changes: CountChanges(),
      isInheritedPause: false, now: now)
  }

  /// Decides with what the controller has seen before: see `CountChanges` and `InheritedPauses`.
  static func decide(
    _ rollout: Rollout, runningOldPods: Bool, changes: CountChanges, isInheritedPause: Bool, now: Timestamp
  ) -> DeploymentPlan {
    let deployment: DeploymentView = rollout.deployment
    var plan = DeploymentPlan(status: .null)
    if !deployment.isBeingDeleted {
      if deployment.isPaused || rollout.isScalingEvent {
        plan.steps = isInheritedPause && rollout.isPausedMidway ? [] : rollout.scaleAll()
      } else if deployment.isRecreate {
        plan.steps = rollout.recreate(runningOldPods: runningOldPods)
      } else {
        plan.steps = rollout.roll()
      }
      // The history stays during a rollout, which the user may want to undo.
      if plan.steps.isEmpty, deployment.isPaused || rollout.isComplete { plan.steps = rollout.cleanUp() }
    }
    plan.steps = rollout.alignStep + plan.steps
    if rollout.new != nil || plan.createdName != nil { plan.revision = rollout.revisionToSet }
    (plan.status, plan.checkAgainAfter) = rollout.status(after: plan, changes, now: now)
    return plan
  }

  /// The name of the ReplicaSet that this plan creates.
  var createdName: String? {
    for case .create(let set) in steps { return AnyObjectView(set).name }
    return nil
  }
}

/// The ReplicaSets of a Deployment, sorted out.
struct Rollout {
  let deployment: DeploymentView
  /// Sorted by creation, oldest first.
  let all: [ReplicaSetView]
  /// The one whose template is the Deployment's.
  let new: ReplicaSetView?
  let old: [ReplicaSetView]

  init(_ deployment: DeploymentView, _ replicaSets: [ReplicaSetView]) {
    self.deployment = deployment
    let sorted = replicaSets.sorted {
      ($0.creationTime ?? .distantPast, $0.name) < ($1.creationTime ?? .distantPast, $1.name)
    }
    all = sorted
    let wanted = Rollout.comparable(deployment.template)
    func oldest(equalAs form: (Value) -> Value) -> ReplicaSetView? {
      if sorted.isEmpty { return nil }
      let target: Value = form(wanted)
      return sorted.first { form(Rollout.comparable($0.template)) == target }
    }
    // Another notation of a quantity starts no rollout. If each notation has its ReplicaSet, the closest one stays in use.
    let new: ReplicaSetView? =
      oldest { $0 } ?? oldest { CanonicalTemplate.of($0) }
      ?? oldest { CanonicalTemplate.of($0, quantitiesAs: .decimal) }
    self.new = new
    old = sorted.filter { $0.uid != new?.uid }
  }

  /// A template without the label that tells ReplicaSets apart, whichever release stored it.
  static func comparable(_ template: Value) -> Value {
    var template = Schema.podTemplate.current(template)
    template["metadata"]["labels"].remove(DeploymentPlan.hashLabel)
    if template["metadata"]["labels"].isEmpty { template["metadata"].remove("labels") }
    template["metadata"].remove("creationTimestamp")
    if template["metadata"].isEmpty { template.remove("metadata") }
    return template
  }

  var replicas: Int64 { deployment.replicas }
  /// The most pods that may be alive; both counts have 32 bits by the API's rules.
  var maximum: Int64 {
    min(replicas, Int64(Int32.max)) + min(deployment.maxSurge, Int64(Int32.max))
  }
  var totalReplicas: Int64 { all.reduce(0) { $0 + $1.replicas } }

  // MARK: Revisions

  static func revision(_ object: Value) -> Int64 {
    let noted = object["metadata"]["annotations"][DeploymentPlan.revisionKey].string
    // Annotations are anybody's text, and one is added to this.
    return min(max(noted.flatMap { Int64($0) } ?? 0, 0), .max - 1)
  }

  /// The revision that the current template has or gets: above all others'.
  private var newRevision: Int64 {
    let highest = old.map { Rollout.revision($0.object) }.max() ?? 0
    if let new, Rollout.revision(new.object) > highest { return Rollout.revision(new.object) }
    return highest + 1
  }

  var revisionToSet: String? {
    let wanted = "\(newRevision)"
    return deployment.annotations[DeploymentPlan.revisionKey].string == wanted ? nil : wanted
  }

  /// Whether the new ReplicaSet was created and the status write that reports it was lost.
  var hasUnreportedCreation: Bool {
    guard let new, !new.annotations.has(DeploymentPlan.historyKey) else { return false }
    let own: Int64 = Rollout.revision(new.object)
    return own == newRevision && own == Rollout.revision(deployment.object) + 1 && !old.isEmpty
  }

  /// Brings the new ReplicaSet in line with what doesn't make a new one: annotations, its revision (where a
  /// rollback has made an old one new again) and `minReadySeconds`.
  var alignStep: [DeploymentPlan.Step] {
    guard let new else { return [] }
    let wanted = copiedAnnotations.members.filter { new.annotations[$0.key] != $0.value }
    let minReady = new.minReadySeconds == deployment.minReadySeconds
    guard !wanted.isEmpty || !minReady else { return [] }
    return [
      .align(
        name: new.name, annotations: .object(Value.Object(wanted.map { ($0.key, $0.value) })),
        minReadySeconds: minReady ? nil : deployment.minReadySeconds)
    ]
  }

  /// What the new ReplicaSet's annotations must hold, counts apart.
  private var copiedAnnotations: Value {
    var annotations: Value = [:]
    for member in deployment.annotations.members
    where !DeploymentPlan.ownAnnotations.contains(member.key) {
      annotations[member.key] = member.value
    }
    annotations[DeploymentPlan.revisionKey] = Value("\(newRevision)")
    if let new, let former = new.annotations[DeploymentPlan.revisionKey].string.flatMap({ Int64($0) }),
      former > 0, former < newRevision
    {
      let list = new.annotations[DeploymentPlan.historyKey].string ?? ""
      annotations[DeploymentPlan.historyKey] = Value(Rollout.history(list, adding: former))
    }
    return annotations
  }

  /// A list of revisions with one more.
  static func history(_ list: String, adding revision: Int64) -> String {
    var revisions = list.split(separator: ",")
    let added = "\(revision)"
    var length = revisions.reduce(added.utf8.count) { $0 + $1.utf8.count + 1 }
    let surplus = revisions.prefix { oldest in
      guard length > DeploymentPlan.historyLength else { return false }
      length -= oldest.utf8.count + 1
      return true
    }
    revisions.removeFirst(surplus.count)
    return (revisions + [added[...]]).joined(separator: ",")
  }

  // MARK: Steps

  func scale(_ set: ReplicaSetView, to count: Int64) -> DeploymentPlan.Step {
    .scale(name: set.name, replicas: count, desired: replicas, maximum: maximum)
  }

  /// One step of a rolling update.
  func roll() -> [DeploymentPlan.Step] {
    guard let new else { return [.create(newReplicaSet(replicas: roomForNew(current: 0)))] }
    if new.replicas > replicas { return [scale(new, to: replicas)] }
    if new.replicas < replicas {
      let size = roomForNew(current: new.replicas)
      if size > new.replicas { return [scale(new, to: size)] }
    }
    return scaleDownOld(new)
  }

  /// The size that the new ReplicaSet may have now.
  private func roomForNew(current: Int64) -> Int64 {
    let room = maximum - totalReplicas
    return room <= 0 ? current : current + min(room, replicas - current)
  }

  private func scaleDownOld(_ new: ReplicaSetView) -> [DeploymentPlan.Step] {
    let active = old.filter { $0.replicas > 0 }
    guard !active.isEmpty else { return [] }
    // An outdated status may count pods that have been deleted since, or that a longer `minReadySeconds` excludes.
    let isOutdated: Bool =
      Rollout.sum([new], "observedGeneration") < new.generation || new.minReadySeconds < deployment.minReadySeconds
    if isOutdated, Rollout.sum([new], "availableReplicas") > 0 { return [] }
    let minimum = replicas - deployment.maxUnavailable
    let newUnavailable = max(
      0, new.replicas - (new.object["status"]["availableReplicas"].integer ?? 0))
    var mayGo = totalReplicas - minimum - newUnavailable
    guard mayGo > 0 else { return [] }
    var sizes: [String: Int64] = [:]
    // First the pods that serve nobody: they cost no availability.
    for set in active where mayGo > 0 {
      let unavailable = set.replicas - (set.object["status"]["availableReplicas"].integer ?? 0)
      let gone = min(max(0, unavailable), mayGo)
      if gone > 0 { sizes[set.name] = set.replicas - gone }
      mayGo -= gone
    }
    // Then available ones, down to the minimum.
    let available = all.reduce(0) { $0 + ($1.object["status"]["availableReplicas"].integer ?? 0) }
    var surplus = min(mayGo, available - minimum)
    for set in active where surplus > 0 {
      let size = sizes[set.name] ?? set.replicas
      let gone = min(size, surplus)
      if gone > 0 { sizes[set.name] = size - gone }
      surplus -= gone
    }
    return active.compactMap { set in sizes[set.name].map { scale(set, to: $0) } }
  }

  /// Recreate: everything old goes before anything new comes.
  func recreate(runningOldPods: Bool) -> [DeploymentPlan.Step] {
    let active = old.filter { $0.replicas > 0 }
    if !active.isEmpty { return active.map { scale($0, to: 0) } }
    // The cache of pods may lag behind the ReplicaSets' statuses.
    if runningOldPods || Rollout.sum(old, "replicas") > 0 { return [] }
    guard let new else { return [.create(newReplicaSet(replicas: replicas))] }
    return new.replicas == replicas ? [] : [scale(new, to: replicas)]
  }

  /// Deletes the oldest ReplicaSets beyond the history's limit. A ReplicaSet with pods counts, but stays.
  func cleanUp() -> [DeploymentPlan.Step] {
    let history: [ReplicaSetView] = old.filter { !$0.isBeingDeleted }
      .sorted { Rollout.revision($0.object) < Rollout.revision($1.object) }
    return history.dropLast(Int(max(deployment.revisionHistoryLimit, 0))).filter {
      $0.replicas == 0 && ($0.object["status"]["replicas"].integer ?? 0) == 0
        && ($0.object["status"]["observedGeneration"].integer ?? 0) >= $0.generation
    }.map { .delete(name: $0.name, uid: $0.uid) }
  }

  // MARK: The new ReplicaSet

  private func newReplicaSet(replicas count: Int64) -> Value {
    let hash = templateHash
    var prefix: Substring = deployment.name.prefix(Names.subdomainLength - hash.count - 1)
    // A name can't have a dash after a dot.
    if prefix.last == "." { prefix.removeLast() }
    var template = deployment.template
    template["metadata"]["labels"][DeploymentPlan.hashLabel] = Value(hash)
    var selector = deployment.object["spec"]["selector"]
    selector["matchLabels"][DeploymentPlan.hashLabel] = Value(hash)
    var annotations = copiedAnnotations
    annotations[DeploymentPlan.desiredKey] = Value("\(replicas)")
    annotations[DeploymentPlan.maximumKey] = Value("\(maximum)")
    var spec: Value = ["replicas": Value(count), "selector": selector, "template": template]
    if deployment.minReadySeconds > 0 {
      spec["minReadySeconds"] = Value(deployment.minReadySeconds)
    }
    return [
      "apiVersion": "apps/v1", "kind": "ReplicaSet",
      "metadata": [
        "name": Value("\(prefix)-\(hash)"), "namespace": Value(deployment.namespace),
        "labels": template["metadata"]["labels"], "annotations": annotations,
        "ownerReferences": [OwnerReference(controller: deployment.object).value],
      ],
      "spec": spec,
    ]
  }

  private var templateHash: String {
    TemplateHash.name(
      of: Rollout.comparable(deployment.template),
      collisions: deployment.object["status"]["collisionCount"].integer ?? 0)
  }
}

extension Timestamp {
  static let distantPast = Timestamp(secondsSinceEpoch: 0)
}
