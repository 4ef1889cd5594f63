import ClusterPlan
import Linux
import Primitives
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

  private func write(_ paths: [String]) throws {
    for path in paths.map({ "\(folder.path)/\($0)" }) {
      try Disk.makeDirectories("/" + path.split(separator: "/").dropLast().joined(separator: "/"))
      try Disk.write(Array("mine".utf8), to: path, isDurable: false)
    }
  }

  private func files(below path: String = "") -> [String] {
    guard Disk.kind("\(folder.path)/\(path)") == .directory else { return [path] }
    return Disk.names(in: "\(folder.path)/\(path)").flatMap { files(below: path.isEmpty ? $0 : "\(path)/\($0)") }
  }

  private static let uid = "0b1f6c1e-7f0a-4c58-9d55-3a1d2f4b8c90"
  private static let users = [
    "manifests/shop.yaml", "snapshots/dump.sql", "snapshots/archive/2026/notes", "node-2/notes", "logs/app.log",
    "pki/company.crt", "store/README", "images/cat.png", "node/volumes/disk/file", "node/kubelet/config.json",
    "node/seccomp/strict.json", "run/app.sock", "registries.yaml", "before-restore-1/notes", "prod.kubeconfig",
  ]
  private static let martlets = [
    "up.lock", "kubeconfig", "kubeconfig.123.tmp", "node-a.kubeconfig", "pki/node-a.crt", "pki/sa.key",
    "pki/etcd/ca.key", "store/m1/wal/LOCK", "logs/store-m1.log.1", "run/nodes.json", "images/index.json",
    "node/runtime/claims.json", "node/pods/\(uid)/hosts", "node/logs/a_b_\(uid)/0.log", "apiserver-2/kubeconfig",
    "before-restore-1800000000/store/m1", ".martlet-history",
  ]

  @Test(arguments: [
    "kubeconfig", "api-servers", "machine.json", "node-a.kubeconfig", "pki/admin.key", "logs/apiserver.log",
    "node/runtime/sandboxes/one/notes", "kubelet/pods/one", "node-2/pods/\(uid)/result", "images/index.json",
  ])
  func aFirstStartRefusesAFileThatItWouldHarm(path: String) throws {
    try write([path])
    let failure = #expect(throws: StartFailure.self) { try OwnFiles.noteForeign(in: folder.path) }
    #expect("\(failure.map { "\($0)" } ?? "")".contains(path.split(separator: "/").prefix(2).joined(separator: "/")))
    #expect(files() == [path])
  }

  @Test func aFirstStartRefusesTheManifestsOfACheckout() throws {
    try write([".git/HEAD", "manifests/shop.yaml"])
    #expect(throws: StartFailure.self) { try OwnFiles.noteForeign(in: folder.path) }
  }

  @Test func aNodeAloneRefusesOnlyAFolderInWhichNoNodeHasRun() throws {
    try write(["pods/\(Self.uid)/result"])
    #expect(throws: StartFailure.self) { try FirstStart.check(nodeFolder: folder.path, hasImages: true) }
    try Disk.makeDirectories(folder.path + "/runtime/sandboxes")
    try FirstStart.check(nodeFolder: folder.path, hasImages: true)
  }

  @Test(arguments: [true, false]) func aPurgeErasesOnlyWhatMartletMade(usersComeFirst: Bool) throws {
    let prepared = ["node/volumes/pvc-1/file", "pki/ca.key", "snapshots/on-demand-a-1.tar"]
    try write(prepared + (usersComeFirst ? Self.users : []))
    try OwnFiles.noteForeign(in: folder.path)
    try write(Self.martlets + Self.users + ["node/volumes/pvc-2/file", "snapshots/etcd-snapshot-a-2.tar"])
    _ = try OwnFiles(in: folder.path).purge()
    #expect(files().sorted() == (prepared + Self.users).sorted())
    try OwnFiles.noteForeign(in: folder.path)
  }

  @Test func thePackagesPurgeErasesOnlyWhatMartletMade() throws {
    let data = "var/lib/martlet/"
    let kept = (Self.users + ["pki/ca.key", "node/volumes/pvc-2/file"]).map { data + $0 }
    try write([data + "pki/ca.key"])
    try OwnFiles.noteForeign(in: "\(folder.path)/\(data)")
    try write(Self.martlets.map { data + $0 } + kept)
    let outcome = try Program(path: "/bin/sh").run(
      [Peers.repository + "/Packaging/debian/postrm", "purge"], environment: ["DPKG_ROOT": folder.path])
    #expect(outcome.status == 0, "\(outcome.errors)")
    #expect(files().sorted() == kept.sorted())
  }

  @Test func anEarlierReleasesListKeepsItsFoldersWhole() throws {
    try write(["kubeconfig", "kubeconfig.before-martlet", "snapshots/on-demand-a-1.tar", "api-servers"])
    let note = #"["kubeconfig", "kubeconfig.before-martlet", "snapshots"]"#
    try Disk.write(Array(note.utf8), to: folder.path + "/.martlet-foreign", isDurable: false)
    let files = try OwnFiles(in: folder.path)
    #expect(files.sharedNames == ["kubeconfig", "snapshots"])
    #expect(try files.purge().sorted() == ["kubeconfig", "kubeconfig.before-martlet", "snapshots"])
    #expect(files.copies.map { [$0.name, $0.original] } == [["kubeconfig.before-martlet", "kubeconfig"]])
  }

  @Test(arguments: [true, false]) func theUsersFilesInANodeFolderAreNeverDeleted(purges: Bool) throws {
    try write(["node/store/mine/file"])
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
