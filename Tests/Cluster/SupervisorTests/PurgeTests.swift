import ClusterPlan
import Linux
import Machines
import TestKit
import Testing

struct PurgeTests {
  private let folder = TestFolder()

  @Test func aNodeFolderThatPredatesTheClusterKeepsItsVolumesButNoKeys() throws {
    for name in ["node/volumes/pvc-1", "node/pki"] { try Disk.makeDirectories("\(folder.path)/\(name)") }
    try Disk.write(Array(#"["node"]"#.utf8), to: folder.path + "/.martlet-foreign", isDurable: false)
    var state = MachineState()
    state.firstNode = .init(baseName: "node", name: "node-1", folder: "node")
    try state.save(directory: folder.path)
    #expect(try OwnFiles(in: folder.path).purge() == ["node"])
    #expect(try Disk.list(folder.path + "/node") == ["volumes"])
  }
}
