import KubeAPI
import Testing

@testable import PastObjects

/// No claim gets a volume back that another claim has had since.
@Suite struct VolumeReuseTests {
  @Test(arguments: VolumeStory.Source.allCases, ["bound", "released", "offered", "deleted"])
  func aVolumeThatAnotherNamespaceHasHadIsNotBoundWhateverItsStateNow(source: VolumeStory.Source, state: String) {
    var story = VolumeStory(source)
    story.handOver(to: "payroll-1")
    if state != "bound" { story.release() }
    if state == "offered" { story.offer() }
    if state == "deleted" { story.delete() }
    let outcome = story.undelete()
    #expect(outcome.boundTo == nil && outcome.manifests.count == 1)
    #expect(outcome.note.contains("since been used by the claim payroll/data"), "\(outcome.note)")
    #expect(!outcome.note.contains("with its data") && !outcome.note.contains("GONE"))
    // A claim without a volume's name would take the free volume.
    #expect((outcome.claim.selectedNode == "one") == (state == "offered" && source == .provisioned))
    #expect(outcome.waits == (state == "offered" && source != .provisioned))
    if state != "bound" { #expect(story.undelete("payroll-1").boundTo == "v") }
  }

  @Test func aVolumeInTheTrashGoesOnlyToItsLastClaim() {
    var story = VolumeStory(policy: "Delete")
    story.handOver(to: "payroll-1")
    story.release()
    story.delete()
    #expect(story.undelete().boundTo == nil)
    #expect(story.undelete("payroll-1").note.hasSuffix("with its data on the node one."))
  }

  @Test func aLaterClaimOfTheSameNameIsAStrangerUnlessUndeleteMadeIt() {
    var story = VolumeStory()
    for uid in ["shop-2", "shop-3"] {
      story.release()
      let manifest = story.undelete().manifests[0]
      story.edit {
        $0["spec"] = manifest["spec"]
        $0["metadata"]["annotations"] = manifest["metadata"]["annotations"]
      }
      story.bind(uid)
    }
    story.release()
    for uid in ["shop-1", "shop-3"] { #expect(story.undelete(uid).note.hasSuffix("again, with its data.")) }
    story.handOver(to: "shop-4")
    story.release()
    for uid in ["shop-1", "shop-3"] {
      #expect(story.undelete(uid).boundTo == nil && story.undelete(uid).note.contains("a later claim of that name"))
    }
  }

  @Test(arguments: [VolumeStory.Source.hostPath, .local, .nfs, .staticCSI], ["v", "w"])
  func storageIsFollowedThroughAnotherPersistentVolume(source: VolumeStory.Source, name: String) {
    var story = VolumeStory(source)
    story.release()
    story.delete()
    story.create(name, source)
    #expect(story.undelete().boundTo == name && story.undelete().note.contains("unless somebody has removed it"))
    story.bind("payroll-1", to: name)
    story.release(name)
    story.delete(name)
    #expect(story.undelete().boundTo == nil && story.undelete().note.contains("payroll/data"))
  }

  @Test(arguments: [("disk/", true), ("disk/sub", true), ("", true), ("disk2", false)])
  func aPathOverlapsWithThoseAboveAndBelowIt(place: String, overlaps: Bool) {
    var story = VolumeStory(.local)
    story.release()
    story.create("w", .hostPath, at: place)
    story.bind("payroll-1", to: "w")
    #expect((story.undelete().boundTo == nil) == overlaps)
  }

  @Test func theSamePathOnAnotherNodeIsOtherStorage() {
    func storage(on node: String?) -> VolumeStorage {
      var volume: Value = ["spec": ["local": ["path": "/srv"]]]
      let rule: Value = ["key": "kubernetes.io/hostname", "operator": "In", "values": [Value(node)]]
      if node != nil {
        volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = [["matchExpressions": [rule]]]
      }
      return VolumeStorage(VolumeView(volume))
    }
    #expect(["one", "two", nil].map { storage(on: "one").overlaps(storage(on: $0)) } == [true, false, true])
  }

  @Test func aNameThatLeadsToOtherStorageNowIsNotTaken() {
    var story = VolumeStory(.nfs)
    story.release()
    story.delete()
    story.create("v", .nfs, at: "other")
    let outcome = story.undelete()
    #expect(outcome.boundTo == "v-4" && outcome.manifests[0]["metadata"]["name"] == "v-4")
    #expect(outcome.manifests[0]["spec"]["nfs"]["path"] == "/disk")
  }

  @Test func claimsThatSharedStorageShareItAgain() {
    var story = VolumeStory(.nfs)
    story.create("w", .nfs)
    story.bind("payroll-1", to: "w")
    story.release()
    #expect(story.undelete().boundTo == "v" && story.undelete().note.contains("shared that storage with payroll/data"))
  }

  @Test func aReservationIsRespectedUnlessTheOperatorOverrulesItButABindingAlways() {
    var story = VolumeStory()
    story.release()
    story.edit { $0["spec"]["claimRef"] = ["namespace": "payroll", "name": "data"] }
    #expect(story.undelete().waits && story.undelete().note.contains("is reserved for the claim payroll/data"))
    story.returns.forced = ["v"]
    #expect(story.undelete().boundTo == "v")
    story.bind("payroll-1")
    #expect(story.undelete().waits && story.undelete().manifests.count == 1)
    story.release()
    #expect(story.undelete().boundTo == "v" && !story.undelete().note.contains("with its data"))
  }

  @Test func aSelectedPersistentVolumeDoesNotLeadAClaimToAnothersFiles() throws {
    var story = VolumeStory(.hostPath)
    let earlier = try #require(story.volumes["v"])
    story.handOver(to: "payroll-1")
    story.delete()
    #expect(story.undelete(with: [earlier]).manifests.count == 1)
    let alone = UndeletePlan([UndeletePlan.Candidate(object: earlier, isNamed: true)], claims: story.returns)
    #expect(alone.manifests.isEmpty && alone.notes[0].contains("used by payroll/data"))
  }

  @Test func aRestoreForgetsNoClaimAndIsNoGap() {
    var story = VolumeStory()
    let earlier = story
    story.create("w", .hostPath, at: "late")
    story.bind("late-1", to: "w")
    story.handOver(to: "payroll-1")
    story.restore(earlier)
    story.release()
    #expect(story.undelete().boundTo == nil && story.undelete().note.contains("payroll/data"))
    #expect(story.undelete("late-1", volume: "w").boundTo == "w")
  }

  @Test(arguments: ["released", "offered", "deleted", "used"], [false, true])
  func aGapMattersUnlessTheVolumeStillNamesItsClaim(state: String, isBeyondRetention: Bool) {
    var story = VolumeStory()
    let snapshot = story
    story.isArchiving = false
    if state == "used" { story.handOver(to: "payroll-1") }
    story.release()
    if state == "offered" { story.offer() }
    if state == "deleted" { story.delete() }
    if isBeyondRetention { story.returns.history = VolumeHistory() }
    story.resume()
    story.returns.history.recall(snapshot.state, at: snapshot.revision)
    let outcome = story.undelete()
    let note = ["released": "with its data", "used": "used by the claim payroll/data"][state] ?? "CAN'T BE KNOWN"
    #expect(outcome.note.contains(note), "\(outcome.note)")
    #expect((outcome.boundTo == "v") == (state == "released"))
    #expect(outcome.waits == ["offered", "deleted"].contains(state))
  }

  @Test func aVolumeThatWentIntoTheTrashInAGapIsBoundWithoutAPromise() {
    var story = VolumeStory(policy: "Delete")
    story.isArchiving = false
    story.delete()
    story.resume()
    let outcome = story.undelete()
    #expect(
      outcome.boundTo == "v" && outcome.note.contains("can't be known") && !outcome.note.contains("with its data"))
  }

  @Test func aClaimThatWaitsIsBoundByALaterRun() throws {
    var story = VolumeStory(.nfs)
    story.edit { $0["metadata"]["deletionTimestamp"] = "t" }
    story.release()
    let (first, key) = (story.undelete(), "/registry/persistentvolumeclaims/shop/data")
    #expect(first.waits && first.note.contains("is still being deleted"))
    story.delete()
    let second = try Undeletion([PastObject(key: key, object: VolumeStory.claim("shop-1"))])
      .plan(beside: [key: first.claim.object], claims: story.returns, flags: "")
    #expect(second.manifests.last?["spec"]["volumeName"] == "v")
  }

  @Test func onlyAVolumeThatMayStillHaveTheDataIsPointedTo() throws {
    var story = VolumeStory()
    story.release()
    let key = "/registry/persistentvolumeclaims/shop/data"
    let past = PastObject(key: key, object: VolumeStory.claim("shop-1"))
    let undeletion = Undeletion(
      [past], claimDeletions: [key: [.init(past: past, revision: 8, time: nil, isExact: true)]])
    func notes() throws -> String {
      try undeletion.plan(
        beside: [key: VolumeStory.claim("shop-2", volume: "w")], claims: story.returns, flags: " --s3"
      )
      .notes.joined()
    }
    #expect(try notes().contains("'martlet undelete pvc data -n shop --revision 7 --s3'"))
    story.handOver(to: "payroll-1")
    #expect(try !notes().contains("ANOTHER VOLUME"))
  }

  @Test(arguments: [true, false]) func aRestoreWarnsFirstOfAVolumeThatAnotherClaimHasHad(isOffered: Bool) {
    var story = VolumeStory()
    let bound = story.outline
    story.release()
    story.offer()
    let free = story.outline
    story.bind("payroll-1")
    if isOffered { story.offer() }
    // The present state alone shows a claim that still has the volume.
    let history = isOffered ? story.returns.history : VolumeHistory()
    let previews = [bound, free].map { RestorePreview(restoring: $0, over: story.outline, volumes: history) }
    #expect(previews[0].warnings[0].hasPrefix("THESE CLAIMS DON'T GET THEIR VOLUMES BACK"))
    #expect(previews[1].warnings[0].hasSuffix("released and retained: v (since used by payroll/data)"))
    for preview in previews {
      #expect(preview.withheldVolumes.map { VolumeView($0.object).claimUID } == ["payroll-1"])
      #expect(preview.warnings.dropFirst().map { $0.contains("payroll/data") } == (isOffered ? [] : [true]))
    }
    let warnings = [bound, free].map {
      RestorePreview(restoring: $0, over: story.outline, volumes: history, forced: ["v"]).warnings
    }
    #expect(warnings.map(\.count) == [1, 1])
    #expect(warnings[0][0].hasPrefix("THESE CLAIMS WOULD READ"))
    #expect(warnings[0][0].hasSuffix("shop/data (v, since used by payroll/data)"))
    #expect(warnings[1][0].hasPrefix("THESE VOLUMES WOULD BE FREE"))
  }

  @Test(arguments: VolumeStory.Source.allCases, [true, false])
  func aRestoreNeitherBindsNorErasesTheFilesOfALaterClaim(source: VolumeStory.Source, wasReleased: Bool) throws {
    var story = VolumeStory(source, policy: "Delete")
    if wasReleased { story.release() }
    let earlier = story.outline
    story.handOver(to: "payroll-1")
    let preview = RestorePreview(restoring: earlier, over: nil, volumes: story.returns.history)
    let volume = VolumeView(try #require(preview.withheldVolumes.first).object)
    #expect(!VolumeClaimView(VolumeStory.claim("shop-1")).isNamed(by: volume.claim))
    #expect(volume.reclaimPolicy == "Retain" && !volume.isClaimed)
    story.restore([volume])
    #expect(story.undelete("payroll-1").boundTo == "v")
  }

  @Test func aRestoreNamesOnlyAnArchivedRevisionForLaterClaims() {
    var story = VolumeStory()
    let earlier = story.outline
    story.create("w", .provisioned, at: "second")
    story.bind("mail-1", to: "w")
    let archived = story.revision
    story.isArchiving = false
    story.create("x", .provisioned, at: "third")
    story.bind("wiki-1", to: "x")
    let warnings = RestorePreview(restoring: earlier, over: story.outline, volumes: story.returns.history).warnings
    #expect(warnings[0].contains("--revision \(archived)'") && warnings[0].hasSuffix(": mail/data (w)"))
    #expect(warnings[1].hasSuffix("no archive has their manifests: wiki/data (x)"))
  }

  @Test func aRestoreWithholdsNoVolumeFromItsOwnNameOrForAnEarlierUse() {
    var story = VolumeStory()
    let bound = story.outline
    story.handOver(to: "shop-2")
    let again = RestorePreview(restoring: bound, over: story.outline, volumes: story.returns.history)
    #expect(again.withheldVolumes.isEmpty && again.warnings[0].hasPrefix("THESE CLAIMS WOULD READ"))
    story.handOver(to: "payroll-1")
    story.restore(Array(bound.volumes.values))
    let accepted = RestorePreview(restoring: story.outline, over: story.outline, volumes: story.returns.history)
    #expect(accepted.withheldVolumes.isEmpty)
  }

  @Test func aRestoreSaysWhatItCannotKnow() {
    var story = VolumeStory()
    let bound = story.outline
    story.release()
    #expect(RestorePreview(restoring: bound, over: story.outline).warnings.isEmpty)
    story.offer()
    #expect(RestorePreview(restoring: bound, over: story.outline, volumes: story.returns.history).warnings.isEmpty)
    for present in [story.outline, nil] {
      #expect(RestorePreview(restoring: bound, over: present).warnings.last?.contains("can't be known") == true)
    }
  }
}
