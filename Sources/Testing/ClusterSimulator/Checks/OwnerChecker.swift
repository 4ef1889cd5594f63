import KubeAPI

/// Nothing with a live owner, and no orphan, is collected. A deleted namespace ends empty.
struct OwnerChecker {
  let state: ClusterState
  let story: Story

  func check(_ write: Write) {
    let object: AnyObjectView = write.object
    let isNamespaceAlive: Bool = state.find("Namespace", named: object.namespace)?.isBeingDeleted == false
    if write.isCreation, !object.namespace.isEmpty {
      story.check(isNamespaceAlive, .owners, object, "was created in a deleted namespace")
    }
    // No other controller deletes these kinds.
    if write.beginsDeletion, write.program == .controllers, isNamespaceAlive,
      ["ConfigMap", "Widget", "PersistentVolumeClaim"].contains(write.kind)
    {
      story.check(!object.ownerReferences.isEmpty, .owners, object, "was collected, and has no owner")
      let isOwned: Bool = object.ownerReferences.contains { state.find(uid: $0.uid)?.isBeingDeleted == false }
      story.check(!isOwned, .owners, object, "was collected while its owner lives")
      story.check(!OddOwners.mustStay(object), .owners, object, "was collected, and its owner can't be looked up")
      let isOverruled: Bool = AnyObjectView(write.old).finalizers.contains("orphan") && write.isRemoval
      story.check(!isOverruled, .owners, object, "was collected without orphaning its dependents")
    }
    let orphans: Bool = object.finalizers.contains("orphan") && isNamespaceAlive && write.program == .controllers
    guard write.isRemoval, write.kind == "Namespace" || orphans else { return }
    for other in state.objects.keys.flatMap(state.all) {
      if write.kind == "Namespace" {
        story.check(other.namespace != object.name, .owners, other, "has outlived its namespace")
      } else if other.controllerUID == object.uid {
        let adoption: Write? = state.history(of: other.uid).first { $0.object.controllerUID == object.uid }
        let order: Write? = state.history(of: object.uid).first {
          $0.object.isBeingDeleted && $0.object.finalizers.contains("orphan")
        }
        story.check(adoption?.revision ?? 0 > order?.revision ?? 0, .owners, other, "was not orphaned")
      }
    }
  }
}
