import Linux
import Primitives
import Replica

/// What a member that gives way to another history says to its operator. No remedy deletes data.
struct HistoryAdvice {
  private let directory: String

  init(_ configuration: StoreConfiguration) {
    directory = Disk.realPath(configuration.dataDirectory) ?? configuration.dataDirectory
  }

  static func reason(for verdict: HistoryGuard.Verdict, of member: NodeID, among members: [ClusterMember]) -> String {
    switch verdict {
    case .replaced(let successor, let peer):
      let url: String = members.first { $0.id == peer }?.peerURLs.first ?? "the address of member \(peer)"
      return "its cluster was replaced by \(successor), which runs at \(url)"
        + (verdict.removes(member) ? " and has removed this member" : "")
    case .outnumbered(let other?): return "\(otherState), and are in \(other)"
    case .outnumbered(nil):
      return "\(otherState). 'snapshot restore' creates a new cluster: restore every member from the same file, "
        + "with the same release. To replace this member alone, remove it with 'etcdctl member remove', move its data "
        + "directory aside and add it again"
    case .foundedAgain(let other):
      return "it has founded a cluster alone, but belongs to one that serves, in \(other). It has probably lost its "
        + "data directory. The writes that it has acknowledged since are only in its own files"
    case .superseded(let url): return "a copy of it has taken its place in the cluster, and runs at \(url)"
    case .outgrown: return "its data directory is a copy from before its cluster had other members, and those still run"
    case .wiped: return "it has already been bootstrapped, but its data directory was empty or newly restored"
    }
  }

  private static let otherState: String = "most members of the cluster began with another state than this one"

  func stoodDown(because reason: String) -> String {
    let reinstate: [String] = [Executable.ownPath ?? "martlet", "util", "reinstate", "--data-dir", directory]
    return "this member has stood down: \(reason). Its files are untouched. To join the other cluster, move "
      + "\(directory) aside, remove this member there with 'etcdctl member remove' if it is listed, add it with "
      + "'etcdctl member add', and start it with --initial-cluster-state existing. If this member's cluster should go "
      + "on instead, stop the other one, and run `\(reinstate.map(\.shellWord).joined(separator: " "))`"
  }

  static let forgottenForceFlag: String =
    "--force-new-cluster is still set, but has already done its work on this data. Using it again would split this "
    + "member from its cluster, so nothing was changed. Remove the flag or ETCD_FORCE_NEW_CLUSTER, and start the member. "
    + "If the other members are lost for good, stop it then, and start it once more with the flag"

  static func needlessForceFlag(of member: NodeID, servingAt url: String) -> String {
    "--force-new-cluster is still set, but this member's cluster serves with a quorum at \(url). The flag would split "
      + "the member from that cluster, so nothing was changed. Remove the flag or ETCD_FORCE_NEW_CLUSTER, and start the "
      + "member. To make a cluster of its own of this data, first run 'etcdctl member remove \(member)' there"
  }

  func copy(of member: NodeID, at url: String) -> String {
    "\(directory) is a copy of member \(member), which runs at \(url). To make a cluster of its own of the copy, start it "
      + "once with --force-new-cluster. To move the member here, stop the original first, and copy its directory again"
  }
}
