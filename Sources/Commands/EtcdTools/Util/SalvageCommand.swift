import ArgumentParser
import Glibc
import Linux
import Persistence
import Primitives
import Replica
import StoreMember

/// `martlet util salvage`: an operator gives up the entries that a damaged log has lost.
struct SalvageCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "salvage",
    abstract: "Cut the damaged WAL of a stopped member back to its last usable entry.",
    discussion: """
      This gives up acknowledged writes, so use it only if no other member has them. The old segments are moved into \
      damaged-N, in the WAL's directory. Does nothing if the WAL is intact.

        martlet util salvage --data-dir m1.martlet --dry-run
      """)

  @Option(help: "The member's data directory.")
  var dataDir: String

  @Flag(help: "Only print the last usable entry, and what would be lost.")
  var dryRun: Bool = false

  func run() throws {
    let dataOwner: DataOwner? = DataOwner(of: dataDir)
    defer { dataOwner?.giveBack() }
    do { try salvage() } catch let error as PersistenceError where error.code == .locked {
      throw StartFailure("a member is using \(dataDir); stop it first").caused(by: error)
    } catch { throw StartFailure("cannot salvage \(dataDir)", cause: error) }
  }

  private func salvage() throws {
    _ = try Descriptor(opening: dataDir, O_RDONLY | O_DIRECTORY)
    let (log, fileSystem): (String, LinuxFileSystem) = (try StoreLogPlace.directory(of: dataDir), LinuxFileSystem())
    // Locking would create a folder that is missing.
    _ = try fileSystem.list(log)
    let files: DamagedFiles = DamagedFiles(data: dataDir, log: log, fileSystem: fileSystem)
    try files.putBack()
    let inspection: LogInspection? = try? LogInspection.run(log, fileSystem: fileSystem) { _ in }
    try files.lock()
    defer { files.unlock() }
    let remains: LogRemains = try files.remains(mayBeCopy: false)
    print("the log is usable through entry \(remains.lastIndex) of term \(remains.lastTerm)")
    if let inspection, inspection.problems.isEmpty, inspection.summary.segments > 0,
      remains.writtenIndex == remains.lastIndex
    {
      return print("it is intact: there is nothing to salvage")
    }
    print("going on from there loses \(remains.loss)")
    let own: NodeID? = files.owner?.member
    let hadPeers: Bool = files.lastPosition?.members.contains { $0.id != own && !$0.isLearner } ?? false
    if remains.verdict != .complete, hadPeers || !remains.isAlone {
      print("at its start, the member gets everything back from a majority of its peers, if one has survived")
      print("it doesn't vote without them; if they are lost, start it with --force-new-cluster")
    }
    guard !dryRun else { return }
    if remains.verdict != .complete { try HistoryFiles(in: dataDir, on: fileSystem).beginSalvage() }
    print("rebuilt the log; its old segments are in \(try files.salvage(remains))")
  }
}
