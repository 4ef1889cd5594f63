import KubeAPI
import Testing

@testable import PastObjects

/// Data is called gone only if it is.
@Suite struct VolumeLossTests {
  @Test(arguments: [VolumeStory.Source.hostPath, .local, .nfs, .staticCSI], ["Retain", "Delete", "Recycle"])
  func nothingErasesAStaticVolume(source: VolumeStory.Source, policy: String) {
    var story = VolumeStory(source, policy: policy)
    story.release()
    let released = story.undelete()
    #expect(released.boundTo == "v" && released.note.contains("with its data"), "\(released.note)")
    #expect(released.manifests[0]["spec"]["claimRef"]["uid"] == "")
    story.delete()
    let deleted = story.undelete()
    #expect(deleted.boundTo == "v" && deleted.note.hasSuffix("unless somebody has removed it."), "\(deleted.note)")
    #expect(!deleted.manifests[0]["spec"]["claimRef"].has("uid"))
  }

  @Test func aPolicyThatWasSetAtTheLastMomentCounts() {
    var story = VolumeStory(.dynamicCSI, policy: "Delete")
    story.release()
    #expect(story.undelete().boundTo == "v" && story.undelete().note.contains("whether the data is there is unknown"))
    story.edit { $0["metadata"]["deletionTimestamp"] = "t" }
    story.edit { $0["spec"]["persistentVolumeReclaimPolicy"] = "Retain" }
    story.delete()
    #expect(story.undelete().boundTo == "v")
  }

  @Test(arguments: [
    (false, false, "IS PROBABLY GONE"), (true, false, "IS GONE"), (true, true, "IS GONE"),
    (false, true, "unless somebody has removed it"),
  ])
  func aProvisionerErasesWhatItSeesReleased(hasFinalizer: Bool, isDeletedWhileBound: Bool, note: String) {
    var story = VolumeStory(.dynamicCSI, policy: "Delete")
    if hasFinalizer {
      story.edit { $0["metadata"]["finalizers"] = ["external-provisioner.volume.kubernetes.io/finalizer"] }
    }
    if isDeletedWhileBound { story.edit { $0["metadata"]["deletionTimestamp"] = "t" } }
    story.release()
    story.delete()
    let outcome = story.undelete()
    #expect(outcome.note.contains(note), "\(outcome.note)")
    #expect((outcome.boundTo == nil) == note.contains("GONE") && !outcome.waits)
  }

  @Test func aRestoreErasesNoVolumeThatItDrops() {
    var story = VolumeStory(.nfs)
    let earlier = story
    story.create("w", .dynamicCSI, policy: "Delete")
    story.bind("late-1", to: "w")
    story.restore(earlier)
    #expect(story.undelete("late-1", volume: "w").boundTo == "w")
  }

  @Test(arguments: [
    ("listed", "with its data on the node one."), ("down", "It isn't ready now."), ("erased", "IS GONE"),
    ("silent", "is unknown"), ("stale", "is unknown"), ("renamed", "is unknown"), ("removed", "is unknown"),
  ])
  func aLocalVolumeComesBackUnlessItsNodeSaysThatItIsErased(node: String, note: String) {
    var story = VolumeStory(policy: "Delete")
    story.release()
    #expect(story.returns.isLeaving(VolumeStory.claim("shop-1")))
    story.delete()
    if node == "down" { story.report(["v"], isReady: false) }
    if node == "silent" { story.report(nil) }
    if node == "stale" { story.report([], at: 0) }
    if ["erased", "renamed"].contains(node) { story.report([]) }
    if node == "renamed" { story.report(["v"], on: "two") }
    if node == "removed" { story.returns.nodes = [:] }
    let outcome = story.undelete()
    #expect(outcome.note.contains(note), "\(outcome.note)")
    #expect(outcome.manifests.count == (node == "erased" ? 1 : 2) && (outcome.boundTo == nil) == (node == "erased"))
  }

  @Test func aClaimThatWasNeverBoundHasLostNothing() {
    var story = VolumeStory(.nfs)
    #expect(story.undelete("new-1", volume: nil).note.isEmpty)
    let waiting = story.undelete("new-1", volume: "later")
    #expect(waiting.boundTo == "later" && waiting.note.hasSuffix("It was never bound."))
    story.release()
    story.offer()
    #expect(story.undelete("new-1").waits)
  }

  @Test func aClaimFromBeforeItsBindingGetsTheVolumeThatItHadLater() {
    var story = VolumeStory()
    story.release()
    #expect(story.undelete(volume: nil).boundTo == "v")
  }

  @Test func aRestoreGoesByAVolumesLastPolicy() {
    var story = VolumeStory()
    let restored = story.outline
    story.edit { $0["spec"]["persistentVolumeReclaimPolicy"] = "Delete" }
    story.release()
    story.delete()
    func warnings() -> String {
      RestorePreview(restoring: restored, over: story.outline, volumes: story.returns.history).warnings.joined()
    }
    #expect(warnings().hasPrefix("these claims get their data back"))
    story.report([])
    #expect(warnings().hasPrefix("THE DATA OF THESE CLAIMS IS GONE"))
  }
}
