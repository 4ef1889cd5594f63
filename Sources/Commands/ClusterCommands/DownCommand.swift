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

  @Flag(
    help: ArgumentHelp(
      "Also remove the service and all of Martlet's data: the store, keys, images, snapshots and the pods' volumes. "
        + "Your own files, such as manifests, stay."))
  var purge = false

  @Flag(
    name: [.short, .long],
    help: ArgumentHelp(
      "With --purge: don't ask for confirmation. Without a terminal, the command never asks. If the machine runs a "
        + "rehearsal, also erase the real cluster's data that is on this machine. Also erase a store member that "
        + "the running cluster needs for its quorum."))
  var yes: Bool = false

  func run() async throws {
    if purge { try DataDirectory.checkIsUnambiguous(dataDir) }
    let directory = try DataDirectory.find(dataDir)
    let hasPeers = (try? MachineState(directory: directory))?.store?.peers.isEmpty == false
    if purge, !yes {
      try Self.checkIsNoRehearsalBesideRealData(in: directory)
      try await Self.checkClusterKeepsQuorum(without: directory)
      try Confirmation.ask { try PurgeReport.losses(in: directory, hasPeers: hasPeers) }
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
    if !left.isEmpty { say(PurgeReport.explanation(ofFilesLeftIn: directory)) }
    if !shared.isEmpty {
      say("Martlet may have written to \(shared.joined(separator: ", ")); look there for the cluster's keys and data")
    }
    for copy in files.copies { say("to get your own \(copy.original) back, replace it with \(copy.name)") }
    for folder in elsewhere { say("the volumes in \(folder) are kept; remove that folder to erase them") }
    if hasPeers {
      say(
        "this machine may still be a store member: unless it was removed, run 'martlet remove NAME' on another machine. "
          + "If the other members are no majority of the store, only 'martlet snapshot restore' brings their cluster back"
      )
    }
  }

  /// An erased voter still counts, and a cluster without a quorum can't remove it. Only a restore would help then.
  private static func checkClusterKeepsQuorum(without directory: String) async throws {
    // A copy has the id of its original, which keeps running.
    guard let store: MachineState.Store = (try? MachineState(directory: directory))?.store, let id = store.memberID,
      !Disk.exists("\(directory)/\(CopyMark.fileName)")
    else { return }
    let lists: [MemberList] = await StoreMembership.lists(at: store.peers, of: directory).map(\.list)
    guard MemberList.isNeededForQuorum(id, lists: lists) else { return }
    let leave: String = HistoryAdvice(directory: directory).command("leave")
    throw StartFailure(
      "the running cluster needs this machine's store member for its quorum, so nothing was changed. First run "
        + "\(leave) while Martlet runs here. To erase the whole cluster, add --yes on each machine")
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
}
