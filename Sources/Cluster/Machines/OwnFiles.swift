import ClusterPlan
import Diagnostics
import Foundation
import Linux
import Logging
import Primitives
import SnapshotStorage

/// Removes Martlet's files from a data directory, which may also be the user's own, such as `--data-dir .`.
///
/// A file belongs to Martlet if its name is one that Martlet uses and it didn't exist before the first start.
public struct OwnFiles {
  /// A JSON list of the names that the directory had before the first start. Absent where it was empty.
  /// For a node's folder that existed already, the list also has the paths of the files in it that have `clusterNames`.
  private static let noteName = ".martlet-foreign"
  private static let copySuffix: String = ".before-martlet"
  private static let clusterNames: Set<String> = [
    "api-servers", "controller-manager.kubeconfig", "kubeconfig", "node.kubeconfig", "pki", "pod-cidr",
    "scheduler.kubeconfig", "store", DataDirectory.storeEndpointsFile, BackupStatus.fileName, HistoryRecord.fileName,
  ]
  private static let machineNames: Set<String> = [
    "images", "logs", MachineState.fileName, "manifests", "node", "run", DataDirectory.snapshotFolderFile, "snapshots",
    DataDirectory.snapshotBucketFile, CopyMark.fileName,
  ]
  /// The files of a worker, whose node uses the data directory itself as its folder.
  private static let nodeNames: Set<String> = ["image-store", "kubelet", "pods", "routes", "runtime", "volumes"]

  /// Begins the name of a folder with the files of a cluster that the machine has left without deleting them.
  public static let asidePrefix: String = "former-cluster-"
  /// Begins the name of a folder with the files that a restore has replaced.
  public static let restorePrefix: String = "before-restore-"
  /// Begins the names of the folders that a rehearsal's nodes have in place of the machine's real ones.
  public static let rehearsalPrefix: String = "node-rehearsal-"

  private let directory: String
  private let foreign: Set<String>

  public init(in directory: String) throws {
    self.directory = directory
    let path = "\(directory)/\(Self.noteName)"
    do {
      let note: Data = Data(try Disk.ifPresent(Disk.read(path)) ?? Array("[]".utf8))
      foreign = try JSONDecoder().decode(Set<String>.self, from: note)
    } catch {
      throw StartFailure("cannot read \(path), which distinguishes your files from Martlet's, so nothing was removed")
    }
  }

  /// Records the names of a directory's existing files, unless Martlet has used the directory before.
  static func noteForeign(in directory: String) throws {
    let names: [String] = try Disk.list(directory)
    guard !names.contains(DataDirectory.lockFile), !names.contains(noteName) else { return }
    // `martlet node` may have run here by itself.
    let own =
      names.contains("node.kubeconfig") ? nodeNames.union(["images", "node.kubeconfig", "pki", "pod-cidr"]) : []
    var foreign: [String] = names.filter { !own.contains($0) && !$0.hasPrefix(".martlet-") }
    if foreign.isEmpty { return }
    foreign += foreign.filter { $0.hasPrefix("node") }.flatMap { clusterFiles(ofNodeIn: $0, below: directory) }
    do {
      foreign += try copyKubeconfigs(among: foreign, in: directory)
      let text = String(decoding: try JSONEncoder().encode(foreign), as: UTF8.self)
      try SecretFiles(directory: directory).write(noteName, text + "\n")
    } catch { throw StartFailure(cause: error) }
  }

  /// Copies the user's kubeconfigs that a start would overwrite.
  ///
  /// - Returns: the names of the copies.
  private static func copyKubeconfigs(among names: [String], in directory: String) throws -> [String] {
    try names.filter { $0.hasSuffix("kubeconfig") && clusterNames.contains($0) }.compactMap { name in
      guard Disk.type("\(directory)/\(name)") == S_IFREG else { return nil }
      var copy: String = name + copySuffix
      while Disk.mayExist("\(directory)/\(copy)") { copy += "~" }
      try SecretFiles(directory: directory).write(copy, bytes: Disk.read("\(directory)/\(name)"))
      say(
        "Martlet may overwrite your file {name}, and has copied it to {path}",
        metadata: ["name": "\(name)", "path": "\(directory)/\(copy)"])
      return copy
    }
  }

  /// The oldest copies of the user's kubeconfigs, each with the name of its original.
  public var copies: [(name: String, original: String)] {
    let names: [String] = foreign.filter { $0.hasSuffix(Self.copySuffix) && Disk.exists("\(directory)/\($0)") }
    return names.sorted().map { ($0, String($0.dropLast(Self.copySuffix.count))) }
  }

  /// The names that a purge keeps because they predate Martlet, although Martlet writes to them, too.
  public var sharedNames: [String] {
    let isWorker: Bool = (try? MachineState(directory: directory))?.firstNode?.folder == ""
    let used: Set<String> = Self.clusterNames.union(Self.machineNames).union(isWorker ? Self.nodeNames : [])
    return foreign.filter { name in
      // After a purge, a first start copies the former cluster's kubeconfig, because the purge has kept that file.
      let isLaterCopy: Bool = name.contains(Self.copySuffix + "~")
      return (used.contains(name) || Self.isNumbered(name) || isLaterCopy) && Disk.exists("\(directory)/\(name)")
    }.sorted()
  }

  /// Whether a name is that of one of Martlet's numbered folders, such as `node-2`.
  private static func isNumbered(_ name: String) -> Bool {
    ["node-", "apiserver-", restorePrefix, asidePrefix, rehearsalPrefix].contains {
      name.hasPrefix($0) && Int(name.trimmingPrefix($0)) != nil
    }
  }

  /// Removes the files that make the machine a member of its cluster. Volumes, images, logs and snapshots stay.
  func forgetCluster() throws {
    let names = try clusterFiles(nodeFolder: MachineState(directory: directory).firstNode?.folder)
    // Move the user's own files of these names aside: Martlet has written to them, and the next cluster needs the
    // names.
    for name in names where foreign.contains(name) {
      let aside = "\(directory)/\(name).left-\(Int(Date().timeIntervalSince1970))"
      guard rename("\(directory)/\(name)", aside) == 0 else {
        throw StartFailure("cannot rename \(directory)/\(name): \(errorText(errno))")
      }
      say(
        "{name} predates Martlet and was moved to {path}; it may hold the cluster's keys",
        metadata: ["name": "\(name)", "path": "\(aside)"])
    }
    try remove(names)
  }

  /// Moves files into a new folder, beside the machine's state from before.
  ///
  /// - Parameter names: nil for all that make the machine a member of its cluster.
  func moveAside(_ names: [String]?, formerState: MachineState) throws {
    let all: [String] = try names ?? clusterFiles(nodeFolder: formerState.firstNode?.folder)
    let present: [String] = try all.filter { try Disk.isPresent("\(directory)/\($0)") }
    guard !present.isEmpty else { return }
    var time: Int64 = HistoryRecord.now
    while Disk.exists("\(directory)/\(Self.asidePrefix)\(time)") { time += 1 }
    let aside: String = "\(directory)/\(Self.asidePrefix)\(time)"
    try SecretFiles(directory: aside).prepare()
    try formerState.save(directory: aside)
    for name in present {
      let target: String = aside + "/" + name.replacingOccurrences(of: "/", with: "-")
      guard rename("\(directory)/\(name)", target) == 0 else {
        throw StartFailure("cannot move \(directory)/\(name) to \(target): \(errorText(errno))")
      }
    }
    for folder in [aside, directory] { try SecretFiles(directory: folder).sync() }
    say("moved the former cluster's files to {path}; delete them when all is well", metadata: ["path": "\(aside)"])
  }

  /// Whether a file or folder of Martlet's exists below the data directory.
  public func has(_ path: String) -> Bool {
    !foreign.contains(String(path.prefix { $0 != "/" })) && Disk.exists("\(directory)/\(path)")
  }

  /// Removes all that Martlet has made.
  ///
  /// - Returns: the names of the remaining files.
  public func purge(keepsFolder: Bool = false) throws -> [String] {
    // A pod's volume may be a mount of the machine's own files.
    if let mount = try MountTable.list(below: directory).first {
      throw StartFailure("\(mount) is still mounted, so nothing was removed: unmount it, and try again")
    }
    let nodeFolder: String? = (try? MachineState(directory: directory))?.firstNode?.folder
    let isNode = nodeFolder == ""
    let others = try Disk.list(directory).filter { name in
      Self.machineNames.contains(name) || isNode && Self.nodeNames.contains(name) || name.hasPrefix(".martlet-")
        || Self.isNumbered(name)
    }
    // These come last, so that a purge that fails can be repeated.
    let last = [MachineState.fileName, DataDirectory.lockFile, Self.noteName]
    // The node's folder stays if volumes were restored into it before the first start, but its keys must not.
    let own: [String] = try clusterFiles(nodeFolder: nodeFolder) + others
    try remove(own.filter { !foreign.contains($0) && !last.contains($0) } + last)
    if !keepsFolder { rmdir(directory) }
    return try Disk.list(directory)
  }

  /// The names of the nodes' kubeconfigs. Only their certificates in `pki` tell them from the user's files.
  public static func nodeKubeconfigs(in directory: String) throws -> [String] {
    let nodes: [String] = try Disk.list(directory + "/pki").filter { $0.hasPrefix("node-") && $0.hasSuffix(".crt") }
    return nodes.map { "\($0.dropLast(".crt".count)).kubeconfig" }
  }

  /// The store, the keys and the kubeconfigs, also those in the node's folder.
  private func clusterFiles(nodeFolder: String?) throws -> [String] {
    try Self.clusterFiles(ofNodeIn: nodeFolder ?? "", below: directory)
      + (Self.nodeKubeconfigs(in: directory) + Self.clusterNames.sorted())
      .filter { Disk.mayExist("\(directory)/\($0)") }
  }

  /// - Parameter folder: empty for a worker, whose node has no folder of its own.
  private static func clusterFiles(ofNodeIn folder: String, below directory: String) -> [String] {
    folder.isEmpty ? [] : clusterNames.sorted().map { "\(folder)/\($0)" }.filter { Disk.mayExist("\(directory)/\($0)") }
  }

  private func remove(_ names: [String]) throws {
    for path in names.map({ "\(directory)/\($0)" }) {
      do { try FileManager.default.removeItem(atPath: path) } catch CocoaError.fileNoSuchFile {
        continue
      } catch { throw StartFailure("cannot remove \(path): \(error.localizedDescription)").caused(by: error) }
    }
  }
}
