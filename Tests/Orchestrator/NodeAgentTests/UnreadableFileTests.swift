import Images
import KubeAPI
import Linux
import TestKit
import Testing

@testable import Containers
@testable import NodeAgent
@testable import VolumeMounts

/// A file that can't be read or written lifts no restriction, and is not replaced.
struct UnreadableFileTests {
  private let folder = TestFolder()
  private var paths: PodPaths { PodPaths(root: folder.path) }

  @Test(.enabled(if: Disk.exists(Cgroups.root), "there is no /sys/fs/cgroup"))
  func onlyACgroupSettingThatTheKernelLacksIsSkipped() throws {
    let cgroup = "/../../.." + folder.path
    let settings: [(String, String, (String) throws -> Void)] = [
      ("/memory.oom.group", "1", Cgroups.version2.endTogether), ("/memory.swap.max", "0", Cgroups.version2.forbidSwap),
    ]
    for (name, value, set) in settings {
      try set(cgroup)
      try folder.makeUnreadable(name)
      #expect(throws: SystemError.self) { try set(cgroup) }
      try Disk.write([UInt8](), to: folder.path + name, isDurable: false)
      try set(cgroup)
      #expect(Disk.readLine(folder.path + name) == value)
    }
  }

  @Test func mountOptionsAreNeverGuessedAndAreWrittenAgain() throws {
    let (pod, volume) = (PodManifest(["metadata": ["uid": "a"]]), paths.volume("a", "v"))
    try Disk.makeDirectories(paths.volumes("a"))
    #expect(try PodVolumes.mountOptions(of: volume) == [])
    try Disk.write(Array("[".utf8), to: volume + PodVolumes.optionsSuffix, isDurable: false)
    #expect(throws: PreparationError.self) { try PodVolumes.mountOptions(of: volume) }
    try PodVolumes(paths: paths, api: ScriptedAPI([:])).link("v", of: pod, to: folder.path, options: ["ro"])
    #expect(try PodVolumes.mountOptions(of: volume) == ["ro"])
  }

  @Test func aHostFileIsNotReplacedByAnEmptyOne() async throws {
    let path = try folder.makeUnreadable("file")
    let volume: Value = ["name": "v", "hostPath": ["path": Value(path), "type": "FileOrCreate"]]
    let spec: Value = ["volumes": [volume], "containers": [["volumeMounts": [["name": "v"]]]]]
    let volumes = PodVolumes(paths: paths, api: ScriptedAPI([:]))
    await #expect(throws: (any Error).self) {
      try await volumes.prepare(PodManifest(["metadata": ["uid": "a"], "spec": spec]))
    }
    #expect(Disk.kind(path) == .link)
  }

  @Test func whatAnotherPodMayHoldIsNotGivenAway() throws {
    try folder.makeUnreadable("pods/a")
    #expect(throws: SystemError.self) { try UserNamespaceRanges.allocate(for: "b", paths: paths) }
    #expect(throws: SystemError.self) {
      try PodVolumes(paths: paths, api: ScriptedAPI([:]))
        .reserve(claimUID: "1", for: PodManifest(["metadata": ["uid": "b"]]), isInUse: false)
    }
  }

  @Test func onlyAnAbsentOrDamagedRecordIsGivenUp() throws {
    let path = try folder.makeUnreadable("record")
    #expect(throws: SystemError.self) { try Disk.readRecord(path) }
    #expect(throws: SystemError.self) { try MountRecord.files(in: path) }
    #expect(throws: SystemError.self) { try CRIRegistration(in: path) }
    try Disk.write(Array("{".utf8), to: path, isDurable: false)
    #expect(try [path, path + "2"].compactMap(Disk.readRecord).isEmpty)
  }
}
