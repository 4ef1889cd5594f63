import KubeAPI

/// A rollback that an annotation requests, as `spec.rollbackTo` did before `apps/v1`. Revision 0 means the previous one.
struct AnnotatedRollback {
  static let key: String = "deprecated.deployment.rollback.to"

  /// The Deployment to write. It lacks the annotation, also if the rollback is impossible.
  private(set) var deployment: Value
  let event: PlanEvent

  /// Nil if no rollback is due.
  init?(_ view: DeploymentView, _ sets: [ReplicaSetView]) {
    guard let requested = view.annotations[Self.key].string.flatMap({ Int64($0) }), !view.isPaused, !view.isBeingDeleted
    else { return nil }
    deployment = view.object
    deployment["metadata"]["annotations"].remove(Self.key)
    // Setting the annotation raises the generation, and this controller removes it before it writes a status.
    guard view.object["status"]["observedGeneration"].integer != view.generation else {
      event = .warning("DeploymentRollbackOutdated", "Dropped a rollback request that an earlier release has ignored.")
      return
    }
    let rollout: Rollout = Rollout(view, sets)
    let revision: Int64 = requested != 0 ? requested : rollout.old.map { Rollout.revision($0.object) }.max() ?? 0
    guard revision != 0, let target = rollout.all.first(where: { Rollout.revision($0.object) == revision }) else {
      event = PlanEvent(
        isWarning: true, reason: "DeploymentRollbackRevisionNotFound",
        message: revision == 0 ? "Unable to find last revision." : "Unable to find the revision to rollback to.")
      return
    }
    guard target.uid != rollout.new?.uid else {
      event = PlanEvent(
        isWarning: true, reason: "DeploymentRollbackTemplateUnchanged",
        message: "The rollback revision contains the same template as current deployment \"\(view.name)\"")
      return
    }
    deployment["spec"]["template"] = Rollout.comparable(target.template)
    for key in view.annotations.members.map(\.key) + target.annotations.members.map(\.key)
    where !DeploymentPlan.ownAnnotations.contains(key) {
      deployment["metadata"]["annotations"][key] = target.annotations[key]
    }
    event = PlanEvent(
      reason: "DeploymentRollback", message: "Rolled back deployment \"\(view.name)\" to revision \(revision)")
  }
}
