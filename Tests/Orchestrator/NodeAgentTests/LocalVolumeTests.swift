import Containers
import KubeAPI
import Linux
import TestKit
import Testing

@testable import NodeAgent

@Suite("Local volumes") struct LocalVolumeTests {
  private let folder = TestFolder()
  private var hasData: Bool { Disk.exists(folder.path + "/pvc-1/data") }

  private func released(claim: Value = ["name": "data", "namespace": "team", "uid": "1"]) throws -> VolumeView {
    try Disk.makeDirectories(folder.path + "/pvc-1/data")
    var volume = LocalVolumes.volume(
      "pvc-1", at: folder.path + "/pvc-1", on: "a", for: VolumeClaimView([:]),
      StorageClassView(["reclaimPolicy": "Delete"]))
    volume["metadata"]["uid"] = "v"
    volume["metadata"]["resourceVersion"] = "7"
    volume["spec"]["claimRef"] = claim
    volume["status"]["phase"] = "Released"
    return VolumeView(volume)
  }

  private func removal(deletionAnswers code: Int = 200, claim: Value? = nil) -> LocalVolumeRemoval {
    LocalVolumeRemoval(
      directory: folder.path,
      fetchClaim: { _ in
        guard let claim else { throw StatusError(code: 404, reason: .unknown, message: "") }
        return claim
      },
      delete: { name, uid, version in
        #expect([name, uid, version] == ["pvc-1", "v", "7"])
        if code != 200 { throw StatusError(code: code, reason: .unknown, message: "") }
      })
  }

  @Test(arguments: [403, 404, 409, 500])
  func `the data stays unless the node's own deletion succeeds`(code: Int) async throws {
    let (volume, removal) = (try released(), removal(deletionAnswers: code))
    let outcome = try? await removal.discard(volume)
    #expect(outcome == ([404, 409].contains(code) ? false : nil))
    try await removal.emptyTrash()
    #expect(hasData)
  }

  @Test func `the next agent finishes a removal, and touches nothing else`() async throws {
    try Disk.makeDirectories(folder.path + "/pvc-2")
    #expect(try await removal().discard(released()))
    try await removal(deletionAnswers: 404).emptyTrash()
    #expect(Disk.names(in: folder.path) == ["pvc-2"])
  }

  @Test func `a rescue counts before the controllers have changed the phase`() async throws {
    let next: Value = ["name": "data", "namespace": "team", "uid": "2"]
    for reference in [.null, ["name": "data", "namespace": "team"], next] {
      #expect(try await !removal(claim: ["metadata": next]).discard(released(claim: reference)))
      #expect(hasData)
    }
    #expect(try await removal().discard(released(claim: next)))
    #expect(!hasData)
  }

  @Test func `what a directory can't give is refused by name`() {
    let fields: Value = ["dataSource": ["name": "a"], "dataSourceRef": ["name": "a"], "volumeAttributesClassName": "a"]
    for field in fields.members {
      let claim = VolumeClaimView(["spec": [field.key: field.value]])
      #expect(LocalVolumes.problem(with: claim)?.hasSuffix("\(field.key) is not supported") == true)
    }
    #expect(LocalVolumes.problem(with: VolumeClaimView(["spec": ["volumeAttributesClassName": ""]])) == nil)
    func problem(_ storageClass: Value) -> String { LocalVolumes.problem(with: StorageClassView(storageClass)) ?? "" }
    #expect(problem(["parameters": ["encrypted": "true"]]).contains("\"encrypted\""))
    #expect(problem(["mountOptions": ["ro,sync"]]).contains("\"sync\""))
    #expect(problem(["mountOptions": ["noatime, noexec"]]).isEmpty)
  }

  @Test func `a ReadWriteOncePod volume goes to one pod at a time, if that mounts it`() async throws {
    let api = ScriptedAPI([:])
    let spec: Value = [
      "local": ["path": Value(folder.path)], "accessModes": ["ReadWriteOncePod"], "claimRef": ["uid": "1"],
    ]
    api.state.withLock { $0.volumes["data"] = ["spec": spec] }
    let volumes = PodVolumes(paths: PodPaths(root: folder.path), api: api)
    func pod(_ uid: Value, mounts: Value = [["name": "v"]]) -> PodManifest {
      let volume: Value = ["name": "v", "persistentVolumeClaim": ["claimName": "data"]]
      let spec: Value = ["volumes": [volume], "containers": [["volumeMounts": mounts]]]
      return PodManifest(["metadata": ["uid": uid], "spec": spec])
    }
    try await volumes.prepare(pod("idle", mounts: []))
    for _ in 1...2 { try await volumes.prepare(pod("first")) }
    let error = await #expect(throws: PreparationError.self) { try await volumes.prepare(pod("second")) }
    #expect(String(describing: error).contains("volume uses the ReadWriteOncePod access mode and is already in use"))
    try volumes.releaseReservations(of: pod("first"))
    try await volumes.prepare(pod("second"))
  }
}
