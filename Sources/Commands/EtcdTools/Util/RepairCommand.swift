import ArgumentParser
import Diagnostics
import EtcdMessages
import EtcdProto
import Persistence
import Primitives
import Raft
import Replica
import StoreMember
import SwiftProtobuf

/// `martlet util repair`: a member whose files are damaged gets its data again from the others.
///
/// The member comes back as a new one: with an id of its own, and without a vote until it has everything. Unlike a
/// member's own repair (`SelfRepair`), that needs nothing of the peers but etcd's API.
struct RepairCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "repair",
    abstract: "Replace a stopped member whose files are damaged with a new one that has the same peer URLs.",
    discussion: """
      The command moves the member's files aside (into damaged-0, in the same directory), removes the member from the \
      cluster, and adds it again. Then start the member with its usual flags, and it copies all data from the other \
      members. The command does nothing if the files are intact. If the command was interrupted, run it again.

        martlet util repair --data-dir m1.martlet \\
          --endpoints http://m2:2379,http://m3:2379
      """)

  @Option(help: "The member's data directory.")
  var dataDir: String

  @Option(help: "The member's id in hexadecimal, if it can't be read from the files.")
  var member: String?

  @Option(
    help:
      "The member's peer URLs, separated by commas, if the cluster no longer lists it (default: those in its files).")
  var peerUrls: String?

  @OptionGroup var options: CtlOptions

  private static let majorityAdvice: String =
    "a repair needs a running majority of the members. If too many are lost or damaged, find the best log with "
    + "'martlet util salvage --dry-run', restart its member once with --force-new-cluster, and run this command again"

  func run() async throws {
    let dataOwner: DataOwner? = DataOwner(of: dataDir)
    defer { dataOwner?.giveBack() }
    do { try await repair() } catch let error as PersistenceError { throw StartFailure(cause: error) }
  }

  private func repair() async throws {
    let log = try StoreLogPlace.directory(of: dataDir)
    let files = DamagedFiles(data: dataDir, log: log, fileSystem: LinuxFileSystem())
    try files.putBack()
    let damage = try Self.damage(of: dataDir, log: log)
    guard let damage else {
      throw StartFailure("\(dataDir) is intact: there is nothing to repair")
    }
    CtlOutput.line("damaged: \(damage)")
    try files.lock()
    defer { files.unlock() }
    let owner: ClusterIdentity? = files.owner
    let id = try memberID(owner)
    let client = try await options.client()
    defer { client.close() }
    let cluster: Etcdserverpb_MemberListResponse
    do { cluster = try await MemberCommand.list(client) } catch {
      throw StartFailure("the members could not be listed: \(error); \(Self.majorityAdvice)").caused(by: error)
    }
    let old = cluster.members.first { $0.id == id }
    // One that it doesn't have may have been removed by hand, or by a repair that was cut short.
    guard old != nil || owner == ClusterIdentity(cluster: cluster.header.clusterID, member: NodeID(id)) else {
      throw StartFailure(
        "the cluster has no member \(GoText.member(id)): add it with 'martlet ctl member add' and a new data "
          + "directory")
    }
    let replaced: Etcdserverpb_Member = try old ?? removedMember(id, among: files.lastPosition?.members ?? [])

    let kept: String
    do {
      kept = try files.putAside().joined(separator: " and ")
      if old != nil {
        let _: Etcdserverpb_MemberRemoveResponse = try await calling {
          try await client.call("Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.with { $0.id = id })
        }
      }
    } catch {
      try files.putBack()
      throw StartFailure("the member could not be removed, and nothing was changed: \(error); \(Self.majorityAdvice)")
        .caused(by: error)
    }
    try files.keepAside(until: nil)
    let title: String = "member \(GoText.member(id))"
    CtlOutput.line("\(old == nil ? title + " is already removed" : "removed " + title); its files are kept in \(kept)")
    // A member that has never started has no name.
    let name: String = replaced.name.isEmpty ? "NAME" : replaced.name
    let added: Etcdserverpb_MemberAddResponse
    do {
      added = try await calling {
        try await client.call(
          "Cluster/MemberAdd",
          Etcdserverpb_MemberAddRequest.with {
            $0.peerUrls = replaced.peerUrls
            $0.isLearner = replaced.isLearner
          })
      }
    } catch {
      throw StartFailure(
        "the member could not be added again (\(error)): add it with 'martlet ctl member add \(name) "
          + "--peer-urls=\(replaced.peerUrls.joined(separator: ","))'"
      ).caused(by: error)
    }
    let members = added.members.flatMap { member in
      member.peerUrls.map { "\(member.id == added.member.id ? name : member.name)=\($0)" }
    }
    try files.prepareJoin(
      ClusterIdentity(cluster: cluster.header.clusterID, member: NodeID(added.member.id)),
      among: added.members.map {
        ClusterMember(
          id: NodeID($0.id), name: $0.name, peerURLs: $0.peerUrls, clientURLs: $0.clientUrls, isLearner: $0.isLearner)
      })
    CtlOutput.line(
      "added member \(GoText.member(added.member.id)); start it with the flags it had, with or without these:")
    CtlOutput.line(
      "  --initial-cluster-state existing --initial-cluster \(members.joined(separator: ","))")
  }

  /// What to add again for a member that the cluster no longer lists.
  private func removedMember(_ id: UInt64, among saved: [ClusterMember]) throws -> Etcdserverpb_Member {
    let known: ClusterMember? = saved.first { $0.id == NodeID(id) }
    guard let urls = peerUrls?.split(separator: ",").map(String.init) ?? known?.peerURLs else {
      throw StartFailure(
        "the cluster no longer lists member \(GoText.member(id)), and its files don't have its peer URLs: give "
          + "--peer-urls. Nothing was changed")
    }
    return .with { ($0.name, $0.peerUrls) = (known?.name ?? "", urls) }
  }

  /// What is wrong with the files; nil if nothing is.
  private static func damage(of data: String, log: String) throws -> String? {
    let fileSystem = LinuxFileSystem()
    let names: [String]
    do { names = try fileSystem.list("\(data)/snap") } catch {
      throw StartFailure("\(data) is not a data directory of Martlet", cause: error)
    }
    guard names.contains(where: { $0.hasSuffix(".snapshot") }) else { return "there is no snapshot in \(data)/snap" }
    for name in names where name.hasSuffix(".snapshot") {
      do { _ = try SnapshotRestore.inspect("\(data)/snap/\(name)", fileSystem: fileSystem) } catch {
        return "\(error)"
      }
    }
    do {
      var unreadable: String?
      let inspection = try LogInspection.run(log, fileSystem: fileSystem) { batch in
        for entry in batch.entries {
          if let problem = LoggedEntry(entry).problem { unreadable = "entry \(entry.index): \(problem)" }
        }
      }
      if inspection.summary.identity == nil, try fileSystem.size(RecoveredReplica.note(in: data)) != nil {
        return "the member has run before, but there is no log in \(log) (is its disk mounted?)"
      }
      let isSalvaged: Bool = try HistoryFiles(in: data, on: fileSystem).isSalvaged()
      return inspection.problems.first.map { "\($0)" } ?? unreadable ?? (isSalvaged ? "a salvage has cut the log" : nil)
    } catch {
      guard error.code != .locked else {
        throw StartFailure("a member is using \(data); stop it first")
      }
      return "\(error)"
    }
  }

  private func memberID(_ owner: ClusterIdentity?) throws -> UInt64 {
    if let member {
      guard let id = UInt64(member, radix: 16) else {
        throw UsageFailure("--member must be an id in hexadecimal, not '\(member)'")
      }
      return id
    }
    guard let owner else {
      throw StartFailure("the files don't identify their member: give the member's id with --member")
    }
    return owner.member.rawValue
  }
}
