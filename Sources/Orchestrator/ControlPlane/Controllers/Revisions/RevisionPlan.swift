import KubeAPI
import KubeClient

/// The history of a DaemonSet's or StatefulSet's templates, each in a ControllerRevision.
///
/// The current template has the highest number: an older one that comes back (`kubectl rollout undo`) gets
/// a new number, not a new object.
struct RevisionPlan: Equatable {
  /// The revision of the template as it is now.
  var currentName = ""
  var currentNumber: Int64 = 0
  /// The other names of the same template. Kubernetes' controller makes a new revision when only the bytes differ.
  var duplicates: [String] = []
  /// Whether Kubernetes' controller would not recognize the current revision: an earlier release wrote it.
  var hasOldBytes: Bool = false
  var create: Value?
  /// A revision that gets a new number.
  var renumber: (name: String, number: Int64)?
  /// Old revisions that the history has no room for.
  var delete: [String] = []

  static let hashLabel = "controller-revision-hash"

  static func == (left: RevisionPlan, right: RevisionPlan) -> Bool {
    left.currentName == right.currentName && left.currentNumber == right.currentNumber
      && left.create == right.create && left.renumber?.name == right.renumber?.name
      && left.delete == right.delete
  }

  /// - Parameters:
  ///   - revisions: those that `owner` controls.
  ///   - used: names of revisions that pods still have.
  static func decide(_ owner: AnyObjectView, revisions: [Value], used: Set<String>) -> RevisionPlan
  {
    let template = CanonicalTemplate.of(owner.object["spec"]["template"])
    let sorted = revisions.sorted { rank($0) < rank($1) }
    var plan = RevisionPlan()
    let highest = sorted.last.map(number) ?? 0
    let hash = TemplateHash.name(
      of: owner.object["spec"]["template"],
      collisions: owner.object["status"]["collisionCount"].integer ?? 0)
    let equal = sorted.filter { CanonicalTemplate.of(Self.template(in: $0)) == template }
    if let known = equal.last {
      plan.duplicates = equal.flatMap { names(of: $0, in: owner) }.filter { $0 != AnyObjectView(known).name }
      plan.hasOldBytes = Self.template(in: known)["metadata"].has("creationTimestamp")
      plan.currentName = AnyObjectView(known).name
      plan.currentNumber = number(known)
      if sorted.contains(where: { number($0) >= number(known) && !equal.contains($0) }) {
        plan.currentNumber = highest + 1
        plan.renumber = (plan.currentName, highest + 1)
      }
    } else {
      plan.currentName = "\(owner.name)-\(hash)"
      plan.currentNumber = highest + 1
      plan.create = revision(owner, name: plan.currentName, hash: hash, highest + 1, data(of: template))
    }
    let limit = owner.object["spec"]["revisionHistoryLimit"].integer ?? 10
    let old: [Value] = sorted.filter { AnyObjectView($0).name != plan.currentName && !AnyObjectView($0).isBeingDeleted }
    let spare: [Value] = old.filter { used.isDisjoint(with: names(of: $0, in: owner)) }
    // A DaemonSet's limit also counts the revisions that are in use. A negative limit keeps all revisions.
    let count: Int64 = Int64(owner.object["kind"] == "DaemonSet" ? old.count : spare.count)
    if limit >= 0, count > limit { plan.delete = spare.prefix(Int(count - limit)).map { AnyObjectView($0).name } }
    return plan
  }

  /// The names that pods' labels yield for a revision. They differ if it was adopted from a set of another name.
  private static func names(of revision: Value, in owner: AnyObjectView) -> [String] {
    let view: AnyObjectView = AnyObjectView(revision)
    let hashes: [String?] = [hash(of: view.name, owner: owner.name), view.labels[hashLabel].string]
    return [view.name] + hashes.compactMap { $0.map { "\(owner.name)-\($0)" } }
  }

  private static func rank(_ revision: Value) -> (Int64, Timestamp, String) {
    (number(revision), AnyObjectView(revision).creationTime ?? .distantPast, AnyObjectView(revision).name)
  }

  static func number(_ revision: Value) -> Int64 {
    // Anybody may write one, and one is added to this.
    min(max(revision["revision"].integer ?? 0, 0), .max - 1)
  }

  /// The patch that brings an object back to this template: what `kubectl rollout undo` applies.
  ///
  /// Clients in Go find an object's revision by comparing these bytes with what they make of the object themselves:
  /// the template must be a `CanonicalTemplate`. With `$patch` first, it is also written with Go's escapes.
  private static func data(of template: Value) -> Value {
    ["spec": ["template": ["$patch": "replace", "metadata": template["metadata"], "spec": template["spec"]]]]
  }

  /// The template that a revision holds.
  static func template(in revision: Value) -> Value {
    var template = revision["data"]["spec"]["template"]
    template.remove("$patch")
    return template
  }

  private static func revision(
    _ owner: AnyObjectView, name: String, hash: String, _ number: Int64, _ data: Value
  ) -> Value {
    var labels = owner.object["spec"]["template"]["metadata"]["labels"]
    labels[owner.object["kind"] == "StatefulSet" ? "controller.kubernetes.io/hash" : hashLabel] = Value(hash)
    var metadata: Value = [
      "name": Value(name), "namespace": Value(owner.namespace), "labels": labels,
      "ownerReferences": [OwnerReference(controller: owner.object).value],
    ]
    if !owner.annotations.isEmpty { metadata["annotations"] = owner.annotations }
    return [
      "kind": "ControllerRevision", "apiVersion": "apps/v1", "metadata": metadata, "data": data,
      "revision": Value(number),
    ]
  }

  /// The label that tells pods of a revision: its hash, which is the end of its name.
  static func hash(of name: String, owner: String) -> String {
    name.hasPrefix(owner + "-") ? String(name.dropFirst(owner.count + 1)) : name
  }

  /// Gives the pods of duplicate revisions the current revision's label, since their template is the same.
  ///
  /// - Parameter revision: returns the name of a pod's revision.
  func relabeled(_ pods: [PodView], as label: String, revision: (PodView) -> String?) -> [PodView] {
    if duplicates.isEmpty { return pods }
    return pods.map { pod in
      guard revision(pod).map(duplicates.contains) == true else { return pod }
      var object: Value = pod.object
      object["metadata"]["labels"][Self.hashLabel] = Value(label)
      return PodView(object)
    }
  }

  // MARK: Carrying it out

  /// Decides from the cache, but from a fresh list if the cache lacks the template's revision. Otherwise a second
  /// revision might be made, and the pods of the first would be replaced for nothing. The same goes for a StatefulSet's
  /// `currentRevision`, without which the pods below a partition would get the new template.
  ///
  /// - Returns: the plan, and the revisions that it was made from.
  static func make(
    for owner: AnyObjectView, _ type: ResourceType, used: Set<String>, _ context: ControllerContext
  ) async throws -> (plan: RevisionPlan, revisions: [Value]) {
    let cached: [Value] = context.informer(.controllerRevisions).list(index: ControllerContext.byController, owner.uid)
    let plan: RevisionPlan = decide(owner, revisions: cached, used: used)
    let current: String = owner.object["status"]["currentRevision"].string ?? ""
    let hasCurrent: Bool = current.isEmpty || cached.contains { AnyObjectView($0).name == current }
    if plan.create == nil && hasCurrent || owner.isBeingDeleted { return (plan, cached) }
    let list: Value = try await context.client.list(
      .controllerRevisions, namespace: owner.namespace, labelSelector: "\(LabelSelector.ofWorkload(owner.object))")
    var listed: [Value] = list["items"].elements.filter { AnyObjectView($0).controller?.uid == owner.uid }
    let orphans: [Value] = list["items"].elements.filter { AnyObjectView($0).controller == nil }
    listed += try await adopt(orphans, into: owner.object, type, context)
    return (decide(owner, revisions: listed, used: used), listed)
  }

  /// Takes over the history of a set that there was before: the pods that it left name their revisions, and would
  /// else be replaced.
  ///
  /// - Returns: whether there was any; its change calls again.
  static func adopt(into owner: Value, _ type: ResourceType, _ context: ControllerContext) async throws -> Bool {
    let view = AnyObjectView(owner)
    guard !view.isBeingDeleted else { return false }
    let orphans: [Value] = context.orphans(
      .controllerRevisions, in: view.namespace, matching: LabelSelector(specOf: owner)
    )
    return try await !adopt(orphans, into: owner, type, context).isEmpty
  }

  /// - Returns: the orphans that were adopted, as they were before.
  private static func adopt(
    _ orphans: [Value], into owner: Value, _ type: ResourceType, _ context: ControllerContext
  ) async throws -> [Value] {
    let orphans: [Value] = orphans.filter { !AnyObjectView($0).isBeingDeleted }
    if orphans.isEmpty { return [] }
    // A deleted set must not go on to replace the revisions that it has just orphaned, and then their pods.
    guard try await Adoption.isPossible(by: owner, type, context) else {
      throw StatusError.conflict(
        GroupResource(group: "apps", resource: type.plural), name: AnyObjectView(owner).name, why: "it was deleted")
    }
    for orphan in orphans { try await Adoption.adopt(orphan, .controllerRevisions, by: owner, context) }
    return orphans
  }

  /// Makes and numbers revisions.
  ///
  /// - Returns: false where the name of a new one is taken by another template.
  func carryOut(_ owner: AnyObjectView, _ context: ControllerContext) async throws -> Bool {
    if let create {
      do {
        try await context.client.create(
          .controllerRevisions, namespace: owner.namespace, create)
      } catch let error as StatusError where error.reason == .alreadyExists {
        let existing = try await context.client.get(
          .controllerRevisions, namespace: owner.namespace, name: currentName)
        return CanonicalTemplate.of(Self.template(in: existing)) == Self.template(in: create)
          && AnyObjectView(existing).controller?.uid == owner.uid
      }
    }
    if let renumber {
      try await context.client.patch(
        .controllerRevisions, namespace: owner.namespace, name: renumber.name, .merge,
        ["revision": Value(renumber.number)])
    }
    return true
  }

  /// The name of a new revision is taken: another is made up the next time.
  static func noteCollision(
    of owner: Value, _ type: ResourceType, _ context: ControllerContext
  ) async throws {
    var updated = owner
    updated["status"]["collisionCount"] = Value(
      (owner["status"]["collisionCount"].integer ?? 0) + 1)
    try await context.client.update(type, updated, subresource: "status")
  }

  /// - Parameter revisions: those that the plan was made from.
  func cleanUp(_ revisions: [Value], _ context: ControllerContext) async throws {
    for revision in revisions where delete.contains(AnyObjectView(revision).name) {
      try await context.client.delete(.controllerRevisions, unchanged: revision)
    }
  }
}
