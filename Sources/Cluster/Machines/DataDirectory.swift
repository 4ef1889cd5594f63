import EtcdTransport
import Foundation
import Linux
import Primitives
import SnapshotStorage
import StoreMember

/// Where `martlet up` keeps its data, for the commands that work on it.
public enum DataDirectory {
  public static let local = "./martlet-data"
  /// The data directory of a machine that joined with `martlet node`.
  public static let localNode = "./martlet-node"
  /// The data directory of the systemd service.
  public static let system = "/var/lib/martlet"
  public static let help =
    "Data directory of 'martlet up'. The default is the data directory that contains $KUBECONFIG. If none does, the "
    + "default is the first that exists of \(local), \(localNode) and \(system)."
  public static let controlPlaneHelp =
    "The machine's data directory. The default is the data directory that contains $KUBECONFIG. If none does, the "
    + "default is \(local) if it exists, and otherwise the data directory of the systemd service."
  public static let storeEndpointsFile = "store-endpoints"
  public static let lockFile = "up.lock"
  /// A file in the data directory that names the folder for scheduled snapshots, if that isn't the default one.
  public static let snapshotFolderFile = "snapshot-dir"
  /// A file in the data directory that holds the snapshot schedule's S3 flags as a JSON list.
  public static let snapshotBucketFile: String = "snapshot-s3.json"

  /// The one spelling of a path: absolute, and without links, `..` or a trailing slash. Its end need not exist.
  public static func resolved(_ path: String) -> String {
    NodeFiles.absolute(path).split(separator: "/").reduce("/") { above, name in
      let next: String = (above == "/" ? "/" : above + "/") + name
      return Disk.realPath(next) ?? (name == "." ? above : name == ".." ? parent(of: above) : next)
    }
  }

  /// The absolute path without a trailing or doubled slash. Links stay.
  public static func tidied(_ path: String) -> String {
    "/" + NodeFiles.absolute(path).split(separator: "/").joined(separator: "/")
  }

  /// Whether the user reaches the directory by a link, which would dangle if the directory were removed.
  public static func isLinked(_ directory: String, given: String?) -> Bool {
    ([given].compactMap(\.self) + [local, localNode, system]).contains {
      Disk.kind(tidied($0)) == .link && Disk.isSameFile($0, directory)
    }
  }

  private static func parent(of path: String) -> String {
    "/" + path.split(separator: "/").dropLast().joined(separator: "/")
  }

  /// The data directory whose kubeconfig `$KUBECONFIG` names, also by a link; nil if it names another file.
  public static func ofKubeconfig(_ list: String? = ProcessInfo.processInfo.environment["KUBECONFIG"]) -> String? {
    // The first file that exists decides which cluster kubectl calls.
    guard let file: String = list?.split(separator: ":").lazy.compactMap({ Disk.realPath(String($0)) }).first,
      file.hasSuffix("/kubeconfig"), Disk.exists("\(parent(of: file))/\(lockFile)")
    else { return nil }
    return parent(of: file)
  }

  /// For commands that erase or replace data. Earlier releases ignored `$KUBECONFIG` for them, so a script may mean the
  /// usual directory, and a person the one that `martlet status` shows.
  ///
  /// - Throws: without `--data-dir`, if `$KUBECONFIG` names another directory than the first usual one that has data.
  public static func checkIsUnambiguous(
    _ given: String?, named: String? = ofKubeconfig(), usual: [String] = [local, localNode, system]
  ) throws {
    guard given == nil, let named, let other: String = usual.first(where: { Disk.exists("\($0)/\(lockFile)") }),
      resolved(other) != named
    else { return }
    throw StartFailure("$KUBECONFIG names \(named), but \(resolved(other)) has data too: choose one with --data-dir")
  }

  /// - Parameter given: `--data-dir`.
  /// - Returns: an absolute path.
  public static func find(_ given: String?) throws -> String {
    let candidates = (given ?? ofKubeconfig()).map { [$0] } ?? [local, localNode, system]
    guard let found = candidates.first(where: { access("\($0)/\(lockFile)", F_OK) == 0 }) else {
      throw StartFailure("'martlet up' has no data in \(candidates.joined(separator: " or ")): give its --data-dir")
    }
    return resolved(found)
  }

  /// The directory and the administrator's kubeconfig, of which the user may have given either.
  public static func administrator(dataDir: String?, kubeconfig: String?) throws -> (
    directory: String, kubeconfig: String
  ) {
    let fromEnvironment = ProcessInfo.processInfo.environment["KUBECONFIG"].flatMap { $0.isEmpty ? nil : $0 }
    guard let path = kubeconfig ?? (dataDir == nil ? fromEnvironment : nil) else {
      let directory = try find(dataDir)
      return (directory, directory + "/kubeconfig")
    }
    return (dataDir.map(resolved) ?? ofKubeconfig(path) ?? parent(of: resolved(path)), path)
  }

  /// Whether `martlet up` or a store member runs in the directory.
  public static func isRunning(_ directory: String) throws -> Bool {
    if try StagingFolder.isLocked("\(directory)/\(lockFile)") { return true }
    let members: [String] = try Disk.list(directory + "/store").map { "\(directory)/store/\($0)" }
    // A member locks the folder of its log.
    return try members.contains { member in
      try [member, StoreLogPlace.directory(of: member)].contains { try StagingFolder.isLocked($0 + "/LOCK") }
    }
  }

  /// Refuses a directory whose own store members are stopped, since another cluster may listen on their ports.
  public static func checkStoreRuns(_ directory: String) throws {
    guard !Disk.names(in: directory + "/store").isEmpty, (try? isRunning(directory)) == false else { return }
    throw StartFailure("no cluster is running in \(directory): start it, or give the --data-dir of a running one")
  }

  /// The client URLs of the machine's store, without those of stopped members, whose ports any user can take.
  ///
  /// - Throws: also where that store is stopped.
  public static func storeEndpoints(_ directory: String) throws -> [String] {
    try checkStoreRuns(directory)
    let urls: [String] = try lastStoreEndpoints(directory)
    let folder: String = directory + "/store"
    if Disk.names(in: folder).isEmpty { return urls }
    let safe: [String] = urls.filter { url in
      StoreClient.Endpoint(url).map { StoreGuard.isSafe($0, ofStoreIn: folder) } ?? true
    }
    guard !safe.isEmpty else {
      throw StartFailure(
        "the cluster's store doesn't answer: none of its members listens at \(urls.joined(separator: ", ")). "
          + "Run 'martlet doctor'")
    }
    return safe
  }

  /// The client URLs that the machine's store had at its last start, for a command that only diagnoses.
  public static func lastStoreEndpoints(_ directory: String) throws -> [String] {
    let path = "\(directory)/\(storeEndpointsFile)"
    guard let text = NodeFiles.text(path) else {
      throw StartFailure("\(directory) is not a control-plane data directory: specify one with --data-dir")
    }
    guard let line = text.split(separator: "\n").first else {
      throw StartFailure("\(path) is empty: the next start of 'martlet up' writes it again")
    }
    return line.split(separator: ",").map(String.init)
  }
}
