import Containers
import KubeAPI
import Linux
import LocalVolumeRules
import TestKit
import Testing

@testable import NodeAgent

@Suite("Local volumes") struct LocalVolumeTests {
  private let folder = TestFolder()
  private var trash: VolumeTrash { VolumeTrash(in: folder.path) }
  private var hasData: Bool { Disk.exists(folder.path + "/pvc-1/data") }

  private func released(claim: Value = ["name": "data", "namespace": "team", "uid": "1"]) throws -> VolumeView {
    try Disk.makeDirectories(folder.path + "/pvc-1/data")
    var volume = LocalVolumes.volume(
      "pvc-1", at: folder.path + "/pvc-1", on: "a", for: VolumeClaimView(["spec": ["storageClassName": "local"]]),
      StorageClassView(["reclaimPolicy": "Delete"]))
    volume["metadata"]["uid"] = "v"
    volume["metadata"]["resourceVersion"] = "7"
    volume["spec"]["claimRef"] = claim
    volume["status"]["phase"] = "Released"
    return VolumeView(volume)
  }

  private func removal(deletionAnswers code: Int = 200, claim: Value? = nil, retention: Value = .null)
    -> LocalVolumeRemoval
  {
    LocalVolumeRemoval(
      directory: folder.path,
      fetchClaim: { _ in
        guard let claim else { throw StatusError(code: 404, reason: .unknown, message: "") }
        return claim
      },
      fetchClass: { _ in ["metadata": ["annotations": [TrashRetention.key: retention]]] },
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
    try trash.eraseDiscarded()
    #expect(hasData)
  }

  @Test func `the next agent finishes a removal, and touches nothing else`() async throws {
    try Disk.makeDirectories(folder.path + "/pvc-2")
    #expect(try await removal(retention: "0").discard(released()))
    try trash.eraseDiscarded()
    #expect(Disk.names(in: folder.path) == ["pvc-2"])
  }

  @Test(arguments: [(Value.null, Int64(259_200)), ("1h", 3_600), ("7d", 604_800), ("a week", 259_200)])
  func `a deleted volume waits in the trash, and returns whole`(retention: Value, seconds: Int64) async throws {
    #expect(try await removal(retention: retention).discard(released()))
    try trash.eraseDiscarded()
    let entry = try #require(try trash.entries().first)
    #expect(!hasData && entry.expires - entry.deleted == seconds && trash.claim(of: entry) == "team/data")
    #expect(try trash.restore(entry) && hasData)
    // An erasure that was decided before the return finds nothing.
    try trash.discard(entry)
    try trash.eraseDiscarded()
    #expect(try hasData && !trash.restore(entry) && trash.entries().isEmpty)
  }

  @Test func `the trash gives way before the disk reaches an eviction threshold, oldest first`() throws {
    let policy = try EvictionPolicy(hard: "nodefs.available<10%,nodefs.inodesFree<5%")
    let entries = (1...3).map { VolumeTrash.Entry(volume: "v\($0)", deleted: $0, expires: 9) }
    var size = Disk.Size()
    (size.bytes, size.files) = (30, 10)
    func erased(available: Int64, freeFiles: Int64 = 1_000, measured: Int = 3) -> [String] {
      let missing = TrashPlan.shortfall(of: (1_000, available, 1_000, freeFiles), under: policy)
      let sizes = Dictionary(uniqueKeysWithValues: entries.prefix(measured).map { ($0, size) })
      return TrashPlan.surplus(among: entries, sizes: sizes, missing: missing).map(\.volume)
    }
    #expect(
      erased(available: 150).isEmpty && erased(available: 149) == ["v1"] && erased(available: 119) == ["v1", "v2"])
    #expect(erased(available: 900, freeFiles: 85) == ["v1", "v2"])
    #expect(erased(available: 0, measured: 0) == ["v1"], "one entry of unknown size may be enough")
    let many = (0...Int64(TrashPlan.mostEntries)).map { VolumeTrash.Entry(volume: "v", deleted: $0, expires: 9) }
    #expect(TrashPlan.surplus(among: many, sizes: [:], missing: Disk.Size()) == [many[0]])
  }

  @Test func `an inventory from before a volume doesn't declare its data gone`() throws {
    func hasDirectory(listed: [String], at second: Int64) -> Bool? {
      let record = VolumeInventory(volumes: listed, trashCount: 0, trashBytes: 0).annotation(
        at: Timestamp(secondsSinceEpoch: second))
      let volume: Value = [
        "metadata": ["name": "pvc-1", "creationTimestamp": Value(Timestamp(secondsSinceEpoch: 100))]
      ]
      return VolumeInventory.hasDirectory(
        of: VolumeView(volume), on: NodeView(["metadata": ["annotations": [VolumeInventory.key: Value(record)]]]))
    }
    #expect(hasDirectory(listed: ["pvc-1"], at: 100) == true && hasDirectory(listed: ["pvc-2"], at: 100) == false)
    #expect(hasDirectory(listed: [], at: 99) == nil)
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

  @Test func `a volume follows its folder, but only from where that folder has been`() throws {
    let (volume, moved) = (try released(), VolumeHomes(directory: folder.path + "/moved"))
    try Disk.makeDirectories(moved.directory)
    try moved.note()
    #expect(try moved.path(of: volume) == folder.path + "/pvc-1")
    try VolumeHomes(directory: folder.path).note()
    try Disk.write(Disk.read(folder.path + "/.homes"), to: moved.directory + "/.homes")
    #expect(try moved.path(of: volume) == moved.directory + "/pvc-1")
  }
}
