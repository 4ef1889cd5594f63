import ClusterPlan
import Diagnostics
import Foundation
import Linux
import Logging
import Primitives
import SnapshotStorage

/// Removes Martlet's files from a data directory, which may also be the user's own, such as `--data-dir .`.
///
/// A file belongs to Martlet if `DataLayout` has it, and it didn't exist before the first start.
public struct OwnFiles {
  /// A JSON list of the user's files at the first start, by `FirstStart`. Absent where the directory was empty.
  private static let noteName = ".martlet-foreign"
  /// An entry of a list that is complete. Releases before 0.5 listed only the top of the directory and the keys in a
  /// node's folder, so everything in one of their listed folders may be the user's.
  private static let completeMark: String = ".martlet-complete"
  /// Releases before 0.5 copied the user's kubeconfig to such a name, and then overwrote it.
  private static let copySuffix: String = ".before-martlet"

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

  /// Records a directory's existing files, unless Martlet has used the directory before.
  ///
  /// - Throws: if they clash with Martlet's.
  static func noteForeign(in directory: String) throws {
    let names: [String] = try Disk.list(directory)
    guard !names.contains(DataDirectory.lockFile), !names.contains(noteName) else { return }
    let foreign: [String] = try FirstStart.usersFiles(in: directory)
    if foreign.isEmpty { return }
    do {
      let text = String(decoding: try JSONEncoder().encode(foreign + [completeMark]), as: UTF8.self)
      try SecretFiles(directory: directory).write(noteName, text + "\n")
    } catch { throw StartFailure(cause: error) }
  }

  /// The oldest copies of the user's kubeconfigs, each with the name of its original.
  public var copies: [(name: String, original: String)] {
    let names: [String] = foreign.filter { $0.hasSuffix(Self.copySuffix) && Disk.exists("\(directory)/\($0)") }
    return names.sorted().map { ($0, String($0.dropLast(Self.copySuffix.count))) }
  }

  /// The names that a purge keeps whole because an earlier release found them, although Martlet writes to them, too.
  public var sharedNames: [String] {
    guard !foreign.contains(Self.completeMark), let layout = try? layout() else { return [] }
    return foreign.filter { layout.entries[$0] != nil || layout.folders.contains($0) }.sorted()
  }

  /// The paths below the directory that a purge erases, each with all that it holds.
  public func erasedPaths() throws -> [String] { try layout().entries.keys.filter { !isUsers($0) }.sorted() }

  private func layout() throws -> DataLayout {
    try DataLayout(of: directory, isWorker: (try? MachineState(directory: directory))?.firstNode?.folder == "")
  }

  private func isUsers(_ path: String) -> Bool {
    if foreign.contains(Self.completeMark) { return foreign.contains(path) }
    let names: [String] = path.split(separator: "/").map(String.init)
    let isNodeKey: Bool = names.count > 1 && names[0].hasPrefix("node") && DataLayout.clusterNames.contains(names[1])
    return foreign.contains(names.prefix(isNodeKey ? 2 : 1).joined(separator: "/"))
  }

  /// Removes Martlet's files among those chosen, and then its folders that have become empty.
  private func erase(where isChosen: (String) -> Bool) throws {
    let layout: DataLayout = try layout()
    // The nodes' kubeconfigs go before `pki`, which identifies them.
    try remove(layout.entries.keys.filter { isChosen($0) && !isUsers($0) }.sorted())
    for folder in layout.folders.reversed() where isChosen(folder) && !isUsers(folder) {
      rmdir("\(directory)/\(folder)")
    }
  }

  /// Removes the files that make the machine a member of its cluster. Volumes, images, logs and snapshots stay.
  func forgetCluster() throws {
    let names = try clusterFiles(nodeFolder: MachineState(directory: directory).firstNode?.folder)
    try erase { path in names.contains { (path + "/").hasPrefix($0 + "/") } }
    // Move the user's own files aside: the next cluster needs these names.
    for name in names where Disk.mayExist("\(directory)/\(name)") {
      let aside = "\(directory)/\(name).left-\(Int(Date().timeIntervalSince1970))"
      guard rename("\(directory)/\(name)", aside) == 0 else {
        throw StartFailure("cannot rename \(directory)/\(name): \(errorText(errno))")
      }
      say(
        "{name} has files that Martlet didn't create, and was moved to {path}; it may hold the cluster's keys",
        metadata: ["name": "\(name)", "path": "\(aside)"])
    }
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
    // These come last, so that a purge that fails can be repeated.
    let last = [MachineState.fileName, DataDirectory.lockFile, Self.noteName]
    try erase { !last.contains($0) }
    try remove(last)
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
      + (Self.nodeKubeconfigs(in: directory) + DataLayout.clusterNames.sorted())
      .filter { Disk.mayExist("\(directory)/\($0)") }
  }

  /// - Parameter folder: empty for a worker, whose node has no folder of its own.
  private static func clusterFiles(ofNodeIn folder: String, below directory: String) -> [String] {
    guard !folder.isEmpty else { return [] }
    return DataLayout.clusterNames.sorted().map { "\(folder)/\($0)" }.filter { Disk.mayExist("\(directory)/\($0)") }
  }

  private func remove(_ names: [String]) throws {
    for path in names.map({ "\(directory)/\($0)" }) {
      do { try FileManager.default.removeItem(atPath: path) } catch CocoaError.fileNoSuchFile {
        continue
      } catch { throw StartFailure("cannot remove \(path): \(error.localizedDescription)").caused(by: error) }
    }
  }
}
