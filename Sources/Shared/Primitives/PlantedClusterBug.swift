#if PLANTED_BUGS
  /// Faults that can be put into the orchestrator, to prove that the cluster's simulator finds them. See ``PlantedBug``.
  public enum PlantedClusterBug: String, CaseIterable, Sendable {
    // MARK: Faults that Martlet had

    /// A node removes a volume because its cache shows it released.
    case wipeOnCache = "wipe-on-cache"
    /// A write whose answer was lost conflicts with itself, and runs again.
    case lostAnswerIsConflict = "lost-answer-is-conflict"
    /// The garbage collector orphans only the dependents in its caches.
    case orphanFromCache = "orphan-from-cache"
    /// A client waits for a silent watch for ever.
    case unnoticedHang = "unnoticed-hang"
    /// A toleration runs out while the control plane is off.
    case unobservedTimeCounts = "unobserved-time-counts"
    /// A claim with a `dataSource` gets an empty local volume.
    case emptyClone = "empty-clone"
    /// A claim gets the volume that it names, of whatever class.
    case uncheckedVolumeName = "unchecked-volume-name"
    /// A deleted claim does not wait for a finished pod.
    case finishedPodFreesClaim = "finished-pod-frees-claim"
    /// A pod waits for a volume that no container mounts.
    case unusedVolumeMounted = "unused-volume-mounted"
    /// Controllers delete pods by name alone.
    case deleteWithoutUID = "delete-without-uid"
    /// The node controller replaces taints without a resource version.
    case blindTaintPatch = "blind-taint-patch"
    /// A controller stops waiting for its cache after 30 s.
    case expiringExpectations = "expiring-expectations"
    /// The scheduler keeps the room of a pod that was deleted before its binding.
    case deletedPodKeepsRoom = "deleted-pod-keeps-room"
    /// A node unstages a volume whose device is still mounted elsewhere.
    case ignoredOtherMount = "ignored-other-mount"
    /// A node takes a driver's NOT_FOUND for a finished unstage.
    case notFoundIsUnstaged = "not-found-is-unstaged"
    /// A Job or a CronJob acts on a status that is older than its controller's last write.
    case staleOwnStatus = "stale-own-status"
    /// A rollout takes a step while its cache lacks the step before.
    case staleRollout = "stale-rollout"
    /// A budget counts an evicted pod again after two minutes, because the cache still shows it.
    case forgottenEviction = "forgotten-eviction"
    /// A restarted server resumes an older watch of a custom resource, and skips the changes before its start.
    case gapAfterRestart = "gap-after-restart"
    /// A volume is used again while the deletion of its attachment may still arrive.
    case lateDetach = "late-detach"
    /// The first attempt of a creation arrives after its retry, and after the object's deletion.
    case lateCreation = "late-creation"
    /// An eviction skips the budget for a pod that is not ready, and deletes it after it has become ready.
    case evictedAsUnready = "evicted-as-unready"
    /// The garbage collector waits for the deletion of an owner that came and went between two lists.
    case unseenOwner = "unseen-owner"
    /// A Deployment creates its first ReplicaSet twice, before and after a collision of names.
    case secondFirstSet = "second-first-set"
    /// A deleted claim waits for the deletion of a pod that came and went between two lists.
    case unseenClaimUser = "unseen-claim-user"
    /// A VolumeAttachment that was never attached outlives its PersistentVolume.
    case orphanedAttachment = "orphaned-attachment"

    // MARK: Kinds of faults known from Kubernetes and its operators

    /// An informer keeps objects that were deleted between its watch and the next list.
    case missedDeletion = "missed-deletion"
    /// An informer lists from the cache of a server that lags. (kubernetes#59848)
    case staleList = "stale-list"
    /// A server that lags sends a watch the events before its start.
    case repeatedWatchEvent = "repeated-watch-event"
    /// A work queue drops a key that is added while it is worked on.
    case lostWakeUp = "lost-wake-up"
    /// The late write of a deposed leader is applied.
    case unfencedLeader = "unfenced-leader"
    /// A server that lags creates objects in a deleted namespace.
    case unfencedNamespace = "unfenced-namespace"
    /// A kubelet deletes the pod object before the containers have stopped.
    case podDeletedWhileRunning = "pod-deleted-while-running"
    /// A Job lets go of finished pods before its status counts them.
    case releaseBeforeCount = "release-before-count"
    /// The garbage collector takes an owner that its cache lacks for deleted.
    case absentOwnerIsGone = "absent-owner-is-gone"
    /// A write is admitted by a quota, and left to the controller to count.
    case unchargedQuota = "uncharged-quota"
    /// An eviction reads its budget, and does not write it.
    case unspentBudget = "unspent-budget"
    /// A ReadWriteOnce volume is attached to a second node.
    case multiAttach = "multi-attach"
    /// A Service gets its address and port outside its transaction.
    case unclaimedAddress = "unclaimed-address"
    /// A controller writes a new time into a status that has not changed.
    case statusHotLoop = "status-hot-loop"
    /// A rollout takes one pod more out of service than `maxUnavailable` allows.
    case hastyRollout = "hasty-rollout"
    /// The scheduler stops holding a device when the pod is bound, although its cache lacks the claim's allocation.
    case unheldAllocation = "unheld-allocation"
    /// The scheduler goes on holding the devices of a claim that was deallocated.
    case leakedDevice = "leaked-device"

    // Written only before any task runs.
    private nonisolated(unsafe) static var planted: [PlantedClusterBug] = []

    public func plant() { Self.planted.append(self) }

    public var isPlanted: Bool { Self.planted.contains(self) }
  }
#endif
