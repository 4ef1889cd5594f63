import KubeAPI
import Linux
import LocalVolumeRules
import NodeAgent

/// Checks the guarantee "Data stays" for volumes and their claims.
final class DataChecker {
  private let cluster: Cluster
  /// The local volumes whose directories must exist, by UID.
  private var kept: [String: AnyObjectView] = [:]
  /// The deleted local volumes, by name. Their directories may be in the trash, which nothing leaves within a run.
  private var deleted: [String: AnyObjectView] = [:]

  init(_ cluster: Cluster) { self.cluster = cluster }

  private var state: ClusterState { cluster.state }
  private var story: Story { cluster.story }

  func check(_ write: Write) {
    let object: AnyObjectView = write.object
    if write.kind == "PersistentVolume" {
      if object.status["phase"] == "Bound", object.spec.has("local") { kept[object.uid] = object }
      if write.beginsDeletion, AnyObjectView(write.old).isDiscardable,
        kept.removeValue(forKey: object.uid) != nil, !object.annotations.has(TrashRetention.key)
      {
        deleted[object.name] = object
      }
      if object.status["phase"] == "Released", let claim = state.find(uid: object.spec["claimRef"]["uid"].string) {
        story.check(claim.spec["volumeName"].string != object.name, .dataStays, claim, "has a released volume")
      }
    }
    if write.kind == "Pod", write.isRemoval { checkClaim(after: write) }
    guard write.kind == "PersistentVolumeClaim" else { return }
    if object.status["phase"] == "Bound", let volume = volume(of: object) {
      story.check(
        volume.spec["storageClassName"] == object.spec["storageClassName"], .dataStays, object,
        "is bound to a volume of another class")
      // As in Kubernetes, a volume that an operator has reserved for the claim's name binds in spite of a `dataSource`.
      let isByOperator: Bool = state.history(of: volume.uid)[0].request?.client.program == "user"
      story.check(
        isByOperator || !object.spec.has("dataSource"), .dataStays, object, "got an empty volume for its dataSource")
    }
    guard write.isRemoval, let deletion = state.deletion(of: object.uid) else { return }
    for pod in state.pods
    where pod.namespace == object.namespace && pod.claims.contains(where: { $0.claim == object.name }) {
      // A pod that has ended and is deleted in the foreground waits for its own claims, so those have to go first.
      if object.controllerUID == pod.uid, pod.object["metadata"]["deletionGracePeriodSeconds"] == 0 { continue }
      let binding: Write? = state.history(of: pod.uid).first { !PodView($0.new).nodeName.isEmpty }
      story.check(binding?.revision ?? .max > deletion.revision, .dataStays, object, "is gone, and \(pod.name) uses it")
    }
  }

  /// A pod that its StatefulSet wants again doesn't take its claim along.
  private func checkClaim(after removal: Write) {
    let pod: AnyObjectView = removal.object
    guard let claim = state.find("PersistentVolumeClaim", pod.namespace, named: "data-\(pod.name)"),
      claim.controllerUID == pod.uid, let set = state.find(uid: pod.controllerUID), !set.isBeingDeleted
    else { return }
    let past: Past = Past(state: state, story: story, write: removal)
    let wasSurplus: Bool = past.versions(of: set.uid).contains {
      !StatefulSetRules.ordinals($0.spec).contains(StatefulSetRules.ordinal(pod))
    }
    story.check(wasSurplus || claim.isBeingDeleted, .dataStays, claim, "goes with \(pod.name), which is wanted")
  }

  private func volume(of claim: AnyObjectView) -> AnyObjectView? {
    state.find("PersistentVolume", named: claim.spec["volumeName"].string ?? "")
  }

  func checkDirectories() {
    for volume in deleted.values {
      let path: String = volume.spec["local"]["path"].string ?? ""
      let trash: VolumeTrash = VolumeTrash(in: String(path.dropLast(volume.name.count + 1)))
      story.check(
        Disk.exists(path) || (try? trash.entries())?.contains { $0.volume == volume.name } == true, .dataStays, volume,
        "is neither in use nor in the trash")
    }
    for volume in kept.values where state.find(uid: volume.uid)?.isDiscardable != true && deleted[volume.name] == nil {
      story.check(Disk.exists(volume.spec["local"]["path"].string ?? ""), .dataStays, volume, "has lost its directory")
    }
  }

  /// A CSI volume is attached while a node uses it, and mounted under a running pod. It has writers on one node.
  func checkWriters() {
    var writers: [String: String] = [:]
    for node in cluster.nodes {
      let (mounts, here) = (node.machine.mounts, node.machine.name)
      for handle in node.openDevices.union(mounts.values).sorted()
      where cluster.storage.attachments[handle]?.contains(here) != true {
        let volume: AnyObjectView =
          state.find("PersistentVolume", named: handle) ?? AnyObjectView(Manifest.object(handle))
        story.check(false, .dataStays, volume, "is detached while \(here) uses it")
      }
      for sandbox in node.runtime.runningPods {
        guard let pod = state.find(uid: sandbox.podUID), let name = PodView(pod.object).claims.first?.claim,
          let claim = state.find("PersistentVolumeClaim", pod.namespace, named: name),
          let handle = volume(of: claim)?.spec["csi"]["volumeHandle"].string
        else { continue }
        story.check(mounts.contains { $1 == handle && $0.contains(pod.uid) }, .dataStays, pod, "runs unmounted")
        let other: String = writers.updateValue(here, forKey: handle) ?? here
        story.check(other == here, .dataStays, pod, "writes to \(handle) on \(here), as does a pod on \(other)")
      }
    }
  }
}
