import ClusterPlan
import Linux
import TestKit
import Testing

@testable import Machines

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

  @Test func theUsersKubeconfigSurvivesAStartAndAPurge() throws {
    for name in ["kubeconfig", "prod.kubeconfig"] {
      try Disk.write(Array("mine".utf8), to: "\(folder.path)/\(name)", isDurable: false)
    }
    try Disk.makeDirectories(folder.path + "/snapshots")
    try OwnFiles.noteForeign(in: folder.path)
    try Disk.write(Array("Martlet's".utf8), to: folder.path + "/kubeconfig", isDurable: false)
    let files = try OwnFiles(in: folder.path)
    #expect(files.sharedNames == ["kubeconfig", "snapshots"])
    #expect(try files.purge().sorted() == ["kubeconfig", "kubeconfig.before-martlet", "prod.kubeconfig", "snapshots"])
    #expect(try Disk.read(folder.path + "/kubeconfig.before-martlet") == Array("mine".utf8))
    #expect(files.copies.map { [$0.name, $0.original] } == [["kubeconfig.before-martlet", "kubeconfig"]])

    try OwnFiles.noteForeign(in: folder.path)
    let later = try OwnFiles(in: folder.path)
    #expect(later.sharedNames == ["kubeconfig", "kubeconfig.before-martlet~", "snapshots"])
    #expect(later.copies.map(\.name) == ["kubeconfig.before-martlet"])
  }

  @Test(arguments: [true, false]) func theUsersFilesInANodeFolderAreNeverDeleted(purges: Bool) throws {
    try Disk.makeDirectories(folder.path + "/node/store/mine")
    try OwnFiles.noteForeign(in: folder.path)
    try Disk.makeDirectories(folder.path + "/node/pki")
    var state = MachineState()
    state.firstNode = .init(baseName: "node", name: "node-1", folder: "node")
    try state.save(directory: folder.path)
    let files = try OwnFiles(in: folder.path)
    if purges { _ = try files.purge() } else { try files.forgetCluster() }
    let left = try Disk.list(folder.path + "/node")
    try #require(left.count == 1 && left[0].hasPrefix(purges ? "store" : "store.left-"), "\(left)")
    #expect(Disk.exists("\(folder.path)/node/\(left[0])/mine"))
  }
}
