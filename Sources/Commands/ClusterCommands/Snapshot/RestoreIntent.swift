import ArgumentParser
import Backup
import ClusterPlan
import Machines
import Primitives

/// The flags that say whether a restore replaces its cluster or rehearses, and the choice without them.
struct RestoreIntent: ParsableArguments {
  @Flag(
    help: "Replace the old cluster even if it is still running. Its machines stop when the restored cluster starts.")
  var replace: Bool = false

  @Flag(
    help: ArgumentHelp(
      "Restore a test copy that doesn't replace the original cluster. This is the default if the original "
        + "still has a quorum. The copy runs no pods, unless you start it with 'martlet up --rehearsal-pods'."))
  var rehearse: Bool = false

  func validate() throws {
    if replace, rehearse { throw ValidationError("give --replace or --rehearse, not both") }
  }

  /// Asks the original's machines.
  ///
  /// - Parameter servers: the API servers that the backup's store names.
  /// - Returns: the restored machine's record, and a sentence on the outcome.
  func decide(
    _ backup: ClusterBackup, servers: [String], in directory: String, isRunning: Bool
  ) async throws -> (record: HistoryRecord, outcome: String) {
    let original: OriginalCluster = OriginalCluster(backup, servers: servers, directory: directory)
    let answers: [ServerAnswer] = await original.ask(isRunningHere: isRunning)
    // A rehearsal ends by rejoining the original, which must then have a quorum.
    if rehearse, original.hasMember, !answers.contains(where: \.isInUse) {
      throw StartFailure(
        "a rehearsal would displace the store in \(directory), and no other machine of its cluster has a quorum; "
          + "nothing was changed. Start this machine again, and rehearse on a spare one")
    }
    let record: HistoryRecord = HistoryRecord(
      restoring: replace ? .forced : rehearse ? .rehearsal : nil,
      id: ClusterRestore.drawHistoryID(), after: original.claims,
      servers: original.servers, answers: answers)
    let serving: String = Set(answers.filter(\.isInUse).map(\.machine)).sorted().joined(separator: ", ")
    let outcome: String =
      switch record.claim.kind {
      case .rehearsal:
        "This is a REHEARSAL\(serving.isEmpty ? "" : ": the cluster still serves at \(serving)"). It takes no "
          + "virtual IP, reaches no node of the original, and takes no backups."
          + (rehearse ? "" : " To replace the cluster, stop its machines first, or give --replace.")
      case .forced where serving.isEmpty:
        "This replaces the cluster. Its old machines will stop once this machine has started."
      case .forced:
        "This replaces the cluster, which still serves at \(serving). Its old machines will stop once this machine "
          + "has started. EVERY WRITE AFTER THE BACKUP'S MOMENT IS LOST. This machine's store and archive may lack the "
          + "newest writes, so the figures above and --to-latest may leave them out. To keep those writes, run "
          + "'martlet snapshot save' on a control-plane machine that still serves, and restore that file."
      case .replacement, .original:
        "This replaces the cluster, because none of its other machines answers with a quorum. Old machines that "
          + "start later will stop, until you run 'martlet rejoin' on them."
      }
    return (record, outcome)
  }
}
