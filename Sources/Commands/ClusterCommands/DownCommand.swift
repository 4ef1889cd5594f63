import ArgumentParser
import ClusterPlan
import Diagnostics
import Linux
import Machines
import NodeAgent
import Primitives
import Supervisor

/// `martlet down`: ends what `martlet up` runs or has left running.
struct DownCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "down", abstract: "Stop everything on this machine, including pods, and remove its pod network.",
    discussion: """
      Stops the systemd service or the 'martlet up' of the data directory, stops the pods, and removes links, routes, \
      rules and mounts. The machine still belongs to its cluster, and 'martlet up' starts it again.
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  @Flag(help: "Also remove the service and all data: the store, keys, images, snapshots and the pods' volumes.")
  var purge = false

  @Flag(
    name: [.short, .long],
    help: ArgumentHelp(
      "With --purge: don't ask for confirmation. Without a terminal, the command never asks. If the machine runs a "
        + "rehearsal, also erase the real cluster's data that is on this machine."))
  var yes: Bool = false

  func run() async throws {
    if purge { try DataDirectory.checkIsUnambiguous(dataDir) }
    let directory = try DataDirectory.find(dataDir)
    let hasPeers = (try? MachineState(directory: directory))?.store?.peers.isEmpty == false
    if purge, !yes {
      try Self.checkIsNoRehearsalBesideRealData(in: directory)
      try Confirmation.ask { try Self.losses(in: directory, hasPeers: hasPeers) }
    }
    try await Teardown.stop(directory, disablesService: purge)
    guard purge else { return say("stopped; the data is in \(directory)") }
    let isLinked: Bool = DataDirectory.isLinked(directory, given: dataDir)
    let elsewhere: [String] = try TrashCommand.volumeFolders(in: directory).compactMap(Disk.target(ofLink:))
    let files: OwnFiles = try OwnFiles(in: directory)
    let shared: [String] = files.sharedNames
    let left = try files.purge(keepsFolder: isLinked)
    let rest: String = left.isEmpty ? "" : ", except for \(left.joined(separator: ", "))"
    say(left.isEmpty && !isLinked ? "removed \(directory)" : "emptied \(directory)\(rest)")
    if !left.isEmpty { say(Self.explanation(ofFilesLeftIn: directory)) }
    if !shared.isEmpty {
      say("Martlet may have written to \(shared.joined(separator: ", ")); look there for the cluster's keys and data")
    }
    for copy in files.copies { say("to get your own \(copy.original) back, replace it with \(copy.name)") }
    for folder in elsewhere { say("the volumes in \(folder) are kept; remove that folder to erase them") }
    if hasPeers {
      say(
        "this machine may still be a store member: unless it was removed, run 'martlet remove NAME' on another machine")
    }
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

  /// A purge ends a rehearsal on a spare machine, so an operator may well try it on one of the original's.
  private static func checkIsNoRehearsalBesideRealData(in directory: String) throws {
    guard (try? HistoryRecord(directory: directory))?.hidesVolumes == true else { return }
    let count: Int = try TrashCommand.volumeFolders(in: directory)
      .filter { !$0.hasPrefix("\(directory)/\(OwnFiles.rehearsalPrefix)") }
      .map { try VolumeTrash(in: $0).liveVolumes().count + VolumeTrash(in: $0).entries().count }.reduce(0, +)
    guard count > 0 || DisplacedStore(machine: directory) != nil else { return }
    let what: String = count == 0 ? "a store and backups" : "\(count) volume\(count == 1 ? "" : "s")"
    let rejoin: String = HistoryAdvice(directory: directory).command("rejoin")
    throw StartFailure(
      "beside its rehearsal, this machine has \(what) of a real cluster, so nothing was changed. To end only the "
        + "rehearsal, run \(rejoin). To erase everything, add --yes")
  }

  /// Says what a purge will erase, and which of Martlet's files it will keep.
  static func losses(in directory: String, hasPeers: Bool) throws -> [String] {
    let files: OwnFiles = try OwnFiles(in: directory)
    func isErased(_ path: String) -> Bool { files.has(String(path.trimmingPrefix(directory + "/"))) }
    func line(_ what: String, _ paths: [String]) -> String? {
      let erased: [String] = paths.filter(isErased)
      let bytes: Int64 = erased.reduce(0) { $0 + Disk.usage(of: $1) }
      return erased.isEmpty ? nil : "  \(what) (\(GoText.size(UInt64(bytes))))"
    }
    // A purge removes a link, and not what it leads to.
    let folders: [String] = try TrashCommand.volumeFolders(in: directory).filter { Disk.kind($0) == .directory }
    let volumes: [String] = try folders.filter(isErased).flatMap { folder in
      try VolumeTrash(in: folder).liveVolumes().map { "\(folder)/\($0)" }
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
      line("\(store), and the cluster's keys", [directory + "/store"]),
      line("the data of \(volumes.count) volume\(volumes.count == 1 ? "" : "s")", volumes),
      line("the volumes in the trash", trash),
      line("the snapshots and the archive of changes", [directory + "/snapshots"]), "  images, logs and credentials",
      shared.isEmpty ? nil : exception,
    ].compactMap(\.self)
  }
}
