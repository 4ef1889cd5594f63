import ClusterPlan
import Foundation
import KubeAPI
import Linux
import Machines
import Persistence
import Primitives
import Replica
import SnapshotStorage
import StoreMember

/// What a restore installs, verified: a snapshot of the store, and the cluster's keys and ranges.
public struct ClusterBackup: Sendable {
  /// The files that the store's members archive beside their changes, by their paths in the data directory.
  public static let archivedFiles: [String] =
    (ClusterKeys.required + ClusterKeys.optional).map { "pki/" + $0 } + [MachineState.fileName]

  /// The file's path, or "the archive".
  let origin: String
  /// The path of the store's snapshot.
  public let store: String
  /// Nil for a backup of the store alone, which keeps the machine's keys and ranges.
  public var keys: ClusterKeys?
  public var network: Value?
  /// See `MachineState.restoredNodeRanges`.
  public var nodeRanges: String?
  /// Microseconds since 1970; nil if the backup doesn't say.
  public let time: Int64?
  public private(set) var warnings: [String] = []
  /// Whether an archive has lost the ranges that belong to its keys.
  public private(set) var hasLostNetwork: Bool = false
  /// The state of the machine that wrote the archive; nil for a snapshot.
  private(set) var machine: MachineState?

  /// The history that the backup is from; nil if a release before 0.4 wrote it.
  var historyID: String? {
    (try? SnapshotRestore.historyID(of: store, fileSystem: LinuxFileSystem())).flatMap {
      $0 == 0 ? nil : $0.historyText
    }
  }

  /// - Parameter path: absolute; a snapshot of the cluster, or of its store alone.
  public init(file path: String, scratch: Scratch) throws {
    origin = path
    guard try !SnapshotArchive.isStoreSnapshot(path) else {
      try Self.checkStoreSnapshot(path)
      (store, keys, network, time) = (path, nil, nil, nil)
      return
    }
    let archive: SnapshotArchive = try SnapshotArchive(path: path)
    (store, keys) = ("\(scratch.path)/\(SnapshotArchive.storeName)", try archive.verify())
    network = archive.manifest.network?.object
    time = (try? CivilTime.parse(archive.manifest.created)).map { $0.secondsSinceEpoch * 1_000_000 }
    try scratch.checkRoom(for: Int(clamping: archive.manifest.storeBytes))
    do { try archive.extractStore(to: store) } catch {
      throw StartFailure("cannot unpack \(path): \(StagingFolder.reason(error))").caused(by: error)
    }
  }

  public init(_ replayed: ReplayedArchive) {
    (origin, store, time, warnings) = ("the archive", replayed.path, replayed.time, replayed.warnings)
    keys = ClusterKeys(attachments: replayed.attachments)
    let machine: Value? = replayed.attachments[MachineState.fileName].flatMap { try? Value(json: $0) }
    network = keys == nil ? nil : machine?.find("network")
    self.machine = machine.flatMap { try? JSONDecoder().decode(MachineState.self, from: Data($0.json)) }
    if keys != nil, machine?.object == nil {
      // The archive may be the only copy of the cluster, so a restore goes on.
      hasLostNetwork = true
      warnings.append(
        "the archive's \(MachineState.fileName) is missing or damaged, so the address ranges are read from the "
          + "cluster's objects")
    }
  }

  private static func checkStoreSnapshot(_ path: String) throws {
    let file: ClientSnapshotFile = try ClientSnapshotFile(path)
    guard file.hasChecksum else {
      throw StartFailure("\(path) is truncated or not a snapshot: it has no SHA-256 at its end; use another snapshot")
    }
    do { try file.verify(skipsHashCheck: false) } catch {
      throw StartFailure("\(path) is damaged: it does not match the SHA-256 at its end; use another snapshot")
    }
  }

  /// - Parameter directory: the data directory to restore into; nil for that of a fresh machine.
  /// - Throws: if neither the backup nor the directory has the cluster's keys.
  public func checkKeys(beside directory: String?) throws {
    guard keys == nil, directory.flatMap({ try? ClusterKeys(dataDirectory: $0) }) == nil else { return }
    let damage: String = warnings.first.map { " (\($0.prefix { $0 != ";" }))" } ?? ""
    throw StartFailure(
      "\(origin) has only the store\(damage), and \(directory.map { $0 + "/pki" } ?? "a fresh machine") lacks the cluster's "
        + "keys: give kubeadm's folder with --pki, copy that directory from a control-plane machine, or use a file from 'martlet snapshot save'"
    )
  }
}

extension ClusterKeys {
  /// Nil unless the files that an archive holds beside its changes include the cluster's keys.
  public init?(attachments: [String: [UInt8]]) {
    var texts: [String: String] = [:]
    for (name, bytes) in attachments where name.hasPrefix("pki/") {
      texts[String(name.dropFirst("pki/".count))] = String(decoding: bytes, as: UTF8.self)
    }
    try? self.init(files: texts)
  }
}
