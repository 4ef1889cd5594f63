/// What `up`, `status` and `doctor` report about a machine's history. The first command of a text is the one
/// that most operators need.
public struct HistoryAdvice: Sendable {
  private let directory: String
  /// The port of the cluster's API servers.
  private let port: Int

  public init(directory: String, port: Int) { (self.directory, self.port) = (directory, port) }

  /// A command for this machine, in single quotes.
  public func command(_ words: String) -> String {
    let path: String = directory.map { $0.isLetter || $0.isNumber || "/._-+:@,".contains($0) ? "\($0)" : "\\\($0)" }
      .joined()
    return "'martlet \(words) --data-dir \(path)'"
  }

  private static func place(_ server: String?) -> String { server.map { " at " + $0 } ?? "" }

  public var rejoinElsewhere: String { command("rejoin --server https://ADDRESS:\(port)") }

  public func stoodDown(for replacement: HistoryRecord.Replacement) -> (cause: String, remedy: String) {
    (
      "this machine has stood down: its cluster was replaced by a restore" + Self.place(replacement.server),
      "To bring it into the restored cluster with its volumes, run \(command("rejoin")). If the restore was a mistake, "
        + "stop the restored machines, and run \(command("reinstate"))"
    )
  }

  public func split(_ claim: HistoryClaim) -> (cause: String, remedy: String) {
    (
      "the cluster is split: since a restore, another history of it serves at \(claim.rivals.flagValue), and the two "
        + "share no writes",
      "Choose a side, and bring over each machine of the other one, workers too. To keep this side, run "
        + "'martlet rejoin --server \(claim.server ?? "https://ADDRESS:\(port)")' on the others, with their "
        + "--data-dir. To give it up, run "
        + "\(command("rejoin --server " + (claim.rivals.first ?? ""))) here"
    )
  }

  public var rehearsal: (cause: String, remedy: String) {
    (
      "this cluster is a REHEARSAL of a restore: it has no virtual IP, reaches no node of the original, takes no "
        + "backups, and runs pods only on machines that were started with --rehearsal-pods",
      "To replace the original, run \(command("down")), and restore again with --replace. To make this a machine "
        + "of the original, run \(command("rejoin"))"
    )
  }

  /// For a rehearsal on one of the original's servers.
  public var originalNeedsStore: String {
    "no server of the original cluster has a quorum, and nothing was changed. To end this rehearsal and give the "
      + "cluster this machine's former store back, run \(command("reinstate"))"
  }

  public var memberIsLost: String {
    "This machine's member of the store has lost its data. To replace it and keep the volumes, run \(command("rejoin"))"
  }

  /// For a machine that reaches none of the servers that it knows.
  public var serversHaveMoved: String {
    "if the servers have new addresses, or the cluster was restored on another machine, run \(rejoinElsewhere) "
      + "with the address of another control-plane machine"
  }

  /// For a worker whose servers all belong to other histories.
  public func serversAreForeign(_ servers: [String]) -> String {
    "this worker's servers now belong to another history of the cluster. To follow that one, run "
      + command("rejoin --server " + (servers.last ?? "https://ADDRESS:\(port)"))
  }

  func nobodyAnswers(at server: String?) -> String {
    "no cluster to rejoin answers\(Self.place(server)), and nothing was changed. Start it and try again, or "
      + "name one of its servers: \(rejoinElsewhere). If it has another CA than this machine, \(leaveAndJoin)"
  }

  func isReplacedToo(_ server: String) -> String {
    "\(server) belongs to the history that was replaced. To go back to that one, run \(command("reinstate"))"
  }

  func keysDiffer(at server: String) -> String {
    "the cluster at \(server) has other keys than this machine, as after a rotation: \(leaveAndJoin)"
  }

  public var leaveAndJoin: String {
    "run \(command("leave --local")), which keeps the volumes, and join with a new join command"
  }
}
