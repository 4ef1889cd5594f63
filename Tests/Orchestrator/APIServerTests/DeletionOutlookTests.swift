import KubeAPI
import Synchronization
import Testing

@testable import APIServer

@Suite("What the web page says about deletions", .timeLimit(.minutes(1)))
struct DeletionOutlookTests {
  private func outlook(
    _ provisioner: String?, policy: String = "Delete", ofClass: String? = nil, ofControllers: String? = nil,
    isSupervised: Bool = true
  ) -> DataOutlook {
    var volume: Value = ["spec": ["persistentVolumeReclaimPolicy": Value(policy)]]
    volume["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"] = Value(provisioner)
    let archive = MachineArchive(
      machine: "a", flags: [], kubeconfig: "", retention: .zero, trashRetention: ofControllers, state: { .working },
      listDeleted: { [:] })
    return DataOutlook(
      of: VolumeView(volume),
      in: StorageClassView(["metadata": ["annotations": ["martlet.io/trash-retention": Value(ofClass)]]]),
      archive: isSupervised ? archive : nil)
  }

  @Test func onlyALocalVolumeHasATrash() {
    let local = "martlet.io/local"
    #expect(outlook(local) == .trash(.seconds(72 * 3_600)))
    #expect(outlook(local, ofControllers: "1h") == .trash(.seconds(3_600)))
    #expect(outlook(local, ofClass: "2h", ofControllers: "1h") == .trash(.seconds(7_200)))
    #expect(outlook(local, ofClass: "0") == .erased && outlook(local, ofControllers: "0") == .erased)
    #expect(outlook(local, isSupervised: false) == .unknown)
    #expect(outlook("disks.test", ofClass: "2h") == .erased)
    #expect(outlook("disks.test", policy: "Retain") == .retained && outlook(nil) == .retained)
  }

  @Test func claimsGoWithTheirOwnersAndWithTheDefinitionOfThose() {
    func object(_ uid: String, owner: Value = [:]) -> Value {
      ["apiVersion": "v1", "kind": "Any", "metadata": ["uid": Value(uid), "ownerReferences": [owner]]]
    }
    let database: Value = ["apiVersion": "db.test/v1", "kind": "Database", "uid": "db"]
    let claims = [object("own", owner: database), object("of-set", owner: ["uid": "set"]), object("free")]
    func deleted(with target: Value) -> [String] {
      DataOutlook.claims(
        deletedWith: target, among: claims.map(VolumeClaimView.init),
        sets: [AnyObjectView(object("set", owner: database))]
      ).map(\.uid)
    }
    let definition: Value = [
      "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": ["uid": "crd"],
      "spec": ["group": "db.test", "names": ["kind": "Database"]],
    ]
    #expect(deleted(with: object("db")) == ["own", "of-set"] && deleted(with: definition) == ["own", "of-set"])
    #expect(deleted(with: object("set")) == ["of-set"] && deleted(with: object("free")) == ["free"])
    #expect(deleted(with: ["apiVersion": "v1", "kind": "Namespace"]).count == 3)
  }

  private let archive = MachineArchive(
    machine: "a", flags: ["--data-dir", "/my data"], kubeconfig: "/k", retention: .seconds(36 * 3_600),
    trashRetention: nil, state: { .working }, listDeleted: { [:] })

  @Test func theDialogPromisesOnlyWhatAWorkingArchiveKeeps() {
    let claim: Value = [
      "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": ["name": "x", "namespace": "n"],
    ]
    func notice(_ state: MachineArchive.State) -> Value {
      DeletionNotice(object: claim, archive: archive, state: state, outlooks: [.erased]).value
    }
    #expect(notice(.working)["text"].string?.hasPrefix("For up to 36 hours") == true)
    #expect(
      notice(.working)["command"]
        == "martlet undelete persistentvolumeclaim/x -n n --data-dir $'/my data' | kubectl --kubeconfig /k apply -f -")
    for (state, start) in [(MachineArchive.State.absent, "This cannot be undone"), (.failing, "The archive of")] {
      #expect(notice(state)["text"].string?.hasPrefix(start) == true && !notice(state).has("command"))
      #expect(notice(state)["notes"][0]["text"].string?.hasPrefix("Its data is erased.") == true)
    }
  }

  @Test(arguments: [
    ("gone", true, ["v"], "undelete persistentvolumeclaim/x --data-dir"),
    ("gone", false, ["v"], "undelete persistentvolumeclaim/x --revision 7"),
    ("exists", true, ["v"], "undelete persistentvolumeclaim/x --revision 7"),
    ("exists", true, [], "get persistentvolumeclaim/x --revision 7 -o yaml"),
  ])
  func aCommandNamesTheDeletionOfItsRow(state: String, isLast: Bool, volumes: [String], command: String) {
    let row: Value = [
      "apiVersion": "v1", "kind": "PersistentVolumeClaim", "name": "x", "state": Value(state), "last": Value(isLast),
      "lastRevision": "7", "volumes": Value(volumes),
    ]
    #expect(archive.advised(row)["command"].string?.hasPrefix("martlet " + command) == true)
  }

  @Test func aNameStaysOneWordInAShell() {
    #expect(MachineArchive.shellWord("system:a-1") == "system:a-1")
    #expect(MachineArchive.shellWord("a' $(b)\n\\é") == #"$'a\x27 \x24\x28b\x29\x0a\x5c\xc3\xa9'"#)
  }

  @Test func requestsShareAReplayThatOutlastsThem() async {
    let (gate, opener) = AsyncStream<Void>.makeStream()
    let runs = Mutex(0)
    let survey = DeletionSurvey {
      let run = runs.withLock { runs in
        runs += 1
        return runs
      }
      if run == 1 { for await _ in gate {} }
      return ["run": Value(run)]
    }
    for _ in 0..<3 { #expect(await survey.result(acceptsLast: false, within: .zero)?.object == nil) }
    opener.finish()
    for _ in 0..<2 { #expect(await survey.result(acceptsLast: true)?["run"] == 1) }
    #expect(await survey.result(acceptsLast: false)?["run"] == 2)
  }
}
