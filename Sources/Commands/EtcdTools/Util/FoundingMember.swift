import ArgumentParser
import Foundation
import Linux
import Primitives
import Replica
import StoreMember

/// Which member of a new cluster a data directory is made for: flags as `etcdutl snapshot restore` has them.
struct FoundingMember: ParsableArguments {
  @Option(help: "The data directory to create (default: NAME.martlet).")
  var dataDir: String?

  @Option(help: "Dedicated WAL directory (default: wal in the data directory).")
  var walDir: String?

  @Option(help: "Human-readable name of the member.")
  var name = "default"

  @Option(help: "All members of the new cluster: NAME=URL, separated by commas.")
  var initialCluster: String?

  @Option(help: "This member's peer URLs.")
  var initialAdvertisePeerUrls = "http://localhost:2380"

  @Option(help: "Token that distinguishes clusters started with the same URLs.")
  var initialClusterToken = "etcd-cluster"

  /// The flags, made definite.
  struct Place {
    var directory: String
    var identity: ClusterIdentity
    var founders: [ClusterMember]
    var logDirectory: String?
    var owner: DataOwner?

    /// Notes where the log will lie, and gives the files to their owner. Call it when everything else is there.
    func settle() throws {
      if let logDirectory { _ = try StoreLogPlace.remember(logDirectory, in: directory) }
      owner?.giveBack()
    }
  }

  /// - Throws: `UsageFailure` where the flags contradict each other.
  func place() throws -> Place {
    let own = initialAdvertisePeerUrls.split(separator: ",").map(String.init)
    let cluster = try StoreConfiguration.parseCluster(
      initialCluster ?? own.map { "\(name)=\($0)" }.joined(separator: ","))
    let advertised = try own.map { try Endpoint($0, flag: "--initial-advertise-peer-urls") }
    guard let named = cluster.first(where: { $0.name == name }), Endpoint.areEquivalent(named.urls, advertised) else {
      throw UsageFailure(
        "--initial-cluster must name this member (--name \(name)) with its "
          + "--initial-advertise-peer-urls (\(initialAdvertisePeerUrls))")
    }
    let founders = StoreIdentity.members(of: cluster, token: initialClusterToken)
    let identity = ClusterIdentity(
      cluster: StoreIdentity.clusterID(members: founders.map(\.id)),
      member: StoreIdentity.memberID(peerURLs: named.urls.map(\.url), token: initialClusterToken))
    // What a script makes of an unset variable is the default, as in etcdutl.
    let directory = dataDir?.nilIfEmpty ?? "\(name).martlet"
    let log = (walDir?.nilIfEmpty).map { URL(fileURLWithPath: $0).standardizedFileURL.path }
    if let log, try Disk.list(log).contains(where: { $0 != "lost+found" }) {
      throw StartFailure("--wal-dir \(log) is not empty; a restored member needs one of its own")
    }
    return Place(
      directory: directory, identity: identity, founders: founders, logDirectory: log,
      owner: DataOwner(of: directory, mayBeNew: true))
  }
}
