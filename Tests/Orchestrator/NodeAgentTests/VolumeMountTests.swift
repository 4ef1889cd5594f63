import CLinux
import Foundation
import KubeAPI
import Linux
import Logging
import Testing

@testable import NodeAgent
@testable import VolumeMounts

@Suite("CSI and nfs volumes") struct VolumeMountTests {
  private func request(_ mode: String, fsType: String = "ext4", isReadOnly: Bool = false) throws -> MountRequest {
    let source: Value = ["driver": "d", "volumeHandle": "h", "fsType": Value(fsType)]
    let request = MountRequest(
      pod: ["metadata": ["uid": "u"], "spec": ["securityContext": ["fsGroup": 5]]],
      volume: ["persistentVolumeClaim": ["readOnly": Value(isReadOnly)]],
      persistentVolume: ["metadata": ["name": "pv"], "spec": ["accessModes": [Value(mode)], "csi": source]])
    return try #require(request)
  }

  func withFolder(_ body: (String) throws -> Void) throws {
    let folder = NSTemporaryDirectory() + "/mounts-\(UUID())"
    try Disk.makeDirectories(folder)
    defer { try? Disk.removeTree(folder) }
    try body(folder)
  }

  @Test func `unstaging waits for foreign mounts, but not for copies or other volumes`() throws {
    let record = MountRecord(try request("ReadWriteOnce"), root: "/kubelet")
    let inline = try #require(MountRequest(pod: [:], volume: ["name": "n", "csi": ["driver": "d"]]))
    let other = MountRecord(inline, root: "/kubelet")
    try record.checkUnused(aliases: ["/mnt" + record.staging, other.staging, other.target], beside: [record, other])
    #expect(throws: MountError.self) { try record.checkUnused(aliases: ["/mnt/backup"], beside: [record, other]) }
  }

  @Test func `fsGroup follows the driver's policy`() throws {
    #expect(try request("ReadWriteOncePod").changesOwner(.null))
    #expect(try !request("ReadWriteOnce", fsType: "").changesOwner(.null))
    #expect(try !request("ReadWriteMany").changesOwner(.null))
    #expect(try request("ReadWriteMany", fsType: "").changesOwner(["fsGroupPolicy": "File"]))
    #expect(try !request("ReadWriteOnce").changesOwner(["fsGroupPolicy": "None"]))
    #expect(try !request("ReadWriteOnce", isReadOnly: true).changesOwner(["fsGroupPolicy": "File"]))
  }

  @Test(arguments: [
    ("'allocatedResourceStatuses':{'storage':'NodeResizePending'}", "1", true, true),
    ("'allocatedResourceStatuses':{'storage':'NodeResizeInProgress'}", "1", true, true),
    ("'allocatedResourceStatuses':{'storage':'NodeResizeInfeasible'}", "2", false, false),
    ("'allocatedResourceStatuses':{'storage':'ControllerResizeInProgress'}", "2", false, false),
    ("'allocatedResources':{'storage':'1'}", "1", false, false), ("", "2", true, true), ("", "1", false, true),
  ])
  func `the node expands in its turn, or after the volume's owner`(
    status: String, request: String, always: Bool, atChecks: Bool
  ) {
    let claim: Value = json("{'spec':{'resources':{'requests':{'storage':'\(request)'}}},'status':{\(status)}}")
    #expect(VolumeManager.mayExpand(claim, from: 1, checksVolume: false) == always)
    #expect(VolumeManager.mayExpand(claim, from: 1, checksVolume: true) == atChecks)
  }

  @Test func `a failed expansion is dated by its first failure`() {
    let (error, start): (MountError, Timestamp) = (MountError("full"), Timestamp(secondsSinceEpoch: 1_000))
    let first: Value = VolumeManager.failureCondition(error, of: [:], now: start)
    #expect(first["lastTransitionTime"] == Value(start))
    let claim: Value = ["status": ["conditions": [first]]]
    #expect(VolumeManager.failureCondition(error, of: claim, now: start.adding(.seconds(10))) == first)
  }

  @Test func `fsGroup reaches files whose names are not UTF-8`() throws {
    try withFolder { folder in
      let path: [CChar] = (Array(folder.utf8) + [UInt8(ascii: "/"), 0xE9, 0]).map { CChar(truncatingIfNeeded: $0) }
      try #require(mkdir(path, 0o700) == 0)
      try VolumeGroup(group: getgid(), trustsRoot: false).own(folder)
      var info: stat = stat()
      try #require(lstat(path, &info) == 0)
      #expect(info.st_mode & 0o7777 == 0o2770)
    }
  }

  @Test func `only a driver that counts writers gets the newer access modes`() throws {
    let requests = try ["ReadWriteOnce", "ReadWriteOncePod", "ReadOnlyMany", "ReadWriteMany"].map { try request($0) }
    #expect(requests.map { $0.capability([]).accessMode.value } == [1, 1, 3, 5])
    #expect(requests.map { $0.capability([.singleNodeMultiWriter]).accessMode.value } == [7, 6, 3, 5])
  }

  @Test func `a changed entry of the CSINode is removed, then added`() {
    var info = Csi_NodeInfo()
    info.nodeID = "new"
    let wanted = NodeAdvertisement(drivers: ["a": info], withdrawn: ["a", "gone"])
    let (other, new): (Value, Value) = (["name": "other", "nodeID": "1"], ["name": "a", "nodeID": "new"])
    #expect(wanted.entries(after: [["name": "a", "nodeID": "old"], ["name": "gone"], other]) == [other])
    #expect(wanted.entries(after: [other]) == [other, new])
    #expect(wanted.entries(after: [other, new]) == nil)
    var (outdated, mutable) = (new, wanted)
    (outdated["allocatable"], mutable.isLimitMutable) = (["count": 99], true)
    #expect(wanted.entries(after: [outdated]) == [])
    #expect(mutable.entries(after: [outdated]) == [new])
    info.topology.segments = ["zone": "b"]
    #expect(throws: MountError.self) {
      try NodeAdvertisement.checkTopology(info, on: ["metadata": ["labels": ["zone": "a"]]])
    }
  }

  @Test func `a kubelet directory has one owner`() throws {
    try withFolder { folder in
      func claim(by node: String) throws {
        try Disk.makeDirectories(folder + node)
        _ = try KubeletDirectory(claiming: folder + "/root", dataDirectory: folder + node, logger: Logger(label: ""))
      }
      try claim(by: "/a")
      try claim(by: "/a")
      #expect(throws: (any Error).self) { try claim(by: "/b") }
      try Disk.removeTree(folder + "/a")
      try claim(by: "/b")
    }
    #expect(KubeletDirectory(in: "/none").resolve("/var/lib/kubelet/pods") == "/none/kubelet/pods")
    #expect(KubeletDirectory(in: "/none").resolve("/var/lib/kubelet2") == "/var/lib/kubelet2")
  }
}
