import ClusterPlan
import Diagnostics
import Linux
import Machines
import NodeAgent
import Primitives

/// The text that `martlet down --purge` prints before it asks for confirmation, and after it has kept files.
enum PurgeReport {
  /// Says what a purge will erase, and which of Martlet's files it will keep.
  static func losses(in directory: String, hasPeers: Bool) throws -> [String] {
    let files: OwnFiles = try OwnFiles(in: directory)
    let own: [String] = try files.erasedPaths().map { "\(directory)/\($0)" }
    func isErased(_ path: String) -> Bool { own.contains { (path + "/").hasPrefix($0 + "/") } }
    func below(_ folder: String) -> [String] { own.filter { $0.hasPrefix("\(directory)/\(folder)/") } }
    func line(_ what: String, _ paths: [String]) -> String? {
      let erased: [String] = paths.filter(isErased)
      let bytes: Int64 = erased.reduce(0) { $0 + Disk.usage(of: $1) }
      return erased.isEmpty ? nil : "  \(what) (\(GoText.size(UInt64(bytes))))"
    }
    // A purge removes a link, and not what it leads to.
    let folders: [String] = try TrashCommand.volumeFolders(in: directory).filter { Disk.kind($0) == .directory }
    let volumes: [String] = try folders.flatMap { folder in
      try VolumeTrash(in: folder).liveVolumes().map { "\(folder)/\($0)" }.filter(isErased)
    }
    let trash: [String] = try folders.map(VolumeTrash.init).flatMap { try $0.entries().map($0.path) }
    let store: String =
      (try? HistoryRecord(directory: directory))?.claim.isRehearsal == true
      ? "the store of a rehearsal"
      : hasPeers ? "this machine's member of the store" : "THE ONLY COPY of the cluster's store"
    let shared: String = files.sharedNames.joined(separator: ", ")
    let exception: String =
      "But it keeps what existed before Martlet's first start, with any keys and data that are in it now: \(shared)"
    return [
      "This stops all pods of this machine, and destroys in \(directory):",
      line("\(store), and the cluster's keys", below("store")),
      line("the data of \(volumes.count) volume\(volumes.count == 1 ? "" : "s")", volumes),
      line("the volumes in the trash", trash),
      line("the snapshots and the archive of changes", below("snapshots")), "  images, logs and credentials",
      shared.isEmpty ? nil : exception,
    ].compactMap(\.self)
  }

  /// Says why a purge has kept files, and whether volumes are among them, which a user expects to be erased.
  static func explanation(ofFilesLeftIn directory: String) -> String {
    let folders: [String] = ((try? TrashCommand.volumeFolders(in: directory)) ?? []).filter { folder in
      Disk.kind(folder) != .link && Disk.names(in: folder).contains { $0.hasPrefix("pvc-") || $0 == ".trash" }
    }
    guard !folders.isEmpty else {
      return "kept what existed before Martlet's first start, and what Martlet didn't create"
    }
    return "kept the folders that existed before Martlet's first start, and with them the volumes' data in "
      + folders.joined(separator: " and ")
  }
}
