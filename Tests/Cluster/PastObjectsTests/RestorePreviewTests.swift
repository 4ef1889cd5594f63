import KubeAPI
import Testing

@testable import PastObjects

@Suite struct RestorePreviewTests {
  private func outline(_ revision: Int64, id: Value = "a", _ objects: [String: Value] = [:]) -> ClusterOutline {
    var outline = ClusterOutline()
    (outline.revision, outline.time) = (revision, revision % 1_000_000_000 * 60_000_000)
    outline.take(["metadata": ["uid": id]], at: "/registry/namespaces/kube-system")
    for (key, object) in objects {
      outline.revisions["/registry/" + key] = object["revision"].integer ?? 1
      outline.take(object, at: "/registry/" + key)
    }
    return outline
  }

  private func cronJob(last: Value) -> Value {
    ["apiVersion": "batch/v1", "kind": "CronJob", "status": ["lastScheduleTime": last]]
  }

  @Test func theSummarySaysWhatIsReplaced() {
    let newer = RestorePreview(restoring: outline(10), over: outline(40))
    #expect(!newer.replacesAnotherCluster && newer.summary[1].hasSuffix("newer by 30m and 30 revisions."))
    var rehearsal = RestorePreview(restoring: outline(10), over: outline(1_000_000_040))
    rehearsal.isRehearsal = true
    #expect(!rehearsal.summary[1].contains("replaces") && rehearsal.summary[1].hasSuffix("from an earlier restore."))
    let other = RestorePreview(restoring: outline(10), over: outline(40, id: "b"))
    #expect(other.replacesAnotherCluster && other.summary[1].hasPrefix("IT REPLACES ANOTHER CLUSTER: b"))
    #expect(RestorePreview(restoring: outline(10), over: nil).summary.count == 1)
  }

  @Test func objectsAreCountedByResource() throws {
    let past = outline(1, ["configmaps/n/back": [:], "configmaps/n/same": [:], "configmaps/n/edited": [:]])
    let now = outline(9, ["configmaps/n/same": [:], "configmaps/n/edited": ["revision": 5], "secrets/n/new": [:]])
    let table = try #require(RestorePreview(restoring: past, over: now).changes)
    let rows = table.split(separator: "\n").dropLast().suffix(2).map {
      $0.split { " |".contains($0) }.joined(separator: " ")
    }
    #expect(rows == ["configmaps 1 0 1", "secrets 0 1 0"])
  }

  @Test func warningsNameOnlyWhatTheRestoreWouldRepeatOrRevive() {
    let token: Value = ["apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token"]
    let same: [String: Value] = ["cronjobs/n/idle": cronJob(last: "2027-01-01T00:00:00Z"), "secrets/n/valid": token]
    let past: [String: Value] = [
      "cronjobs/n/ran": cronJob(last: "2027-01-01T00:00:00Z"), "secrets/n/revoked": token,
      "namespaces/shop": ["metadata": ["deletionTimestamp": "2027-01-01T00:00:00Z"]],
    ]
    let now: [String: Value] = [
      "cronjobs/n/ran": cronJob(last: "2027-01-02T00:00:00Z"),
      "persistentvolumes/v": [
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": ["name": "v"],
        "spec": ["claimRef": ["namespace": "n", "name": "late"]],
      ],
    ]
    let preview = RestorePreview(
      restoring: outline(1, same.merging(past) { $1 }), over: outline(9, same.merging(now) { $1 }))
    #expect(
      preview.warnings.map { $0.split(separator: ": ").last } == [
        "namespaces shop", "cronjobs n/ran", "secrets n/revoked", "n/late (v)",
      ])
  }

  @Test func aDeletedVolumeIsNamedEvenIfItsNodeHasReportedNoErasure() throws {
    let volume: Value = [
      "apiVersion": "v1", "kind": "PersistentVolume",
      "metadata": [
        "name": "v", "labels": ["kubernetes.io/hostname": "one"],
        "annotations": ["pv.kubernetes.io/provisioned-by": Value(StorageClassView.localProvisioner)],
      ],
      "spec": ["claimRef": ["namespace": "n", "name": "data"], "persistentVolumeReclaimPolicy": "Delete"],
    ]
    let past = outline(1, ["persistentvolumes/v": volume])
    #expect(RestorePreview(restoring: past, over: past).warnings.isEmpty)
    let warning = try #require(RestorePreview(restoring: past, over: outline(9)).warnings.first)
    #expect(warning.contains("unless a node has erased it") && warning.hasSuffix("n/data (v on one)"))
  }
}
