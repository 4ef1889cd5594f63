import Diagnostics
import EtcdMessages
import Foundation
import Primitives
import Replica
import SnapshotStorage

/// All settings of a member. `martlet store` fills them from its flags.
public struct StoreConfiguration: Sendable {
  public struct PeerAddress: Sendable, Equatable {
    public var name: String
    public var urls: [Endpoint]

    public init(name: String, urls: [Endpoint]) {
      self.name = name
      self.urls = urls
    }
  }

  public var name: String
  public var dataDirectory: String
  /// Whether `--data-dir` chose the directory.
  public var isDataDirectoryGiven: Bool = false
  /// `--wal-dir`, as it was given.
  public var logDirectory: String?
  public var listenClients: [Endpoint]
  public var advertisedClients: [String]
  public var listenPeers: [Endpoint]
  /// Every member of the new cluster, including this one. With `discovery`, only this member until discovery has run.
  public var initialCluster: [PeerAddress]
  /// How the other members are discovered.
  public var discovery: StoreDiscovery?
  /// `--force-new-cluster`: whether the member drops the other members and continues alone.
  public var forcesNewCluster: Bool = false
  /// `--peer-hints`.
  public var peerHints: [NodeID: String] = [:]
  public var clusterToken: String = "etcd-cluster"
  public var replica: ReplicaSettings = {
    var settings: ReplicaSettings = ReplicaSettings()
    settings.upgradeHold = .seconds(72 * 3_600)
    return settings
  }()
  /// Whether the member joins a cluster that runs already.
  public var joinsExisting: Bool = false
  public var maxRequestBytes: Int = 1_572_864
  public var memory: MemoryBudgetFlag
  /// The effective value of `--cores`.
  public var cores: Int = ThreadPlan.availableCores
  public var maxTransactionOperations: Int = 128
  public var security: StoreSecurity = StoreSecurity()
  public var operation: StoreOperation = StoreOperation()
  /// Reads the credentials for the etcd that this member follows and replaces; nil without a move.
  public var moveSource: (@Sendable () throws -> MessageClient.Settings)?
  /// Nil where the member takes no scheduled snapshots.
  public var backups: BackupPlan?
  /// Nil where the member archives no changes.
  public var archive: ArchivePlan?
  /// Configuration problems that should be fixed but don't prevent a start.
  public var warnings: [String] = []

  /// A cluster of one, with the defaults of the flags.
  public init(name: String, dataDirectory: String, clients: [Endpoint], peers: [Endpoint]) throws {
    self.name = name
    self.dataDirectory = dataDirectory
    (listenClients, advertisedClients, listenPeers) = (clients, clients.map(\.url), peers)
    initialCluster = [PeerAddress(name: name, urls: peers)]
    memory = try MemoryBudgetFlag(bytes: 0)
    replica.quotaBytes = 2 << 30
    replica.release = Version.martlet
  }

  /// Refuses URLs that the security settings or the transport can't serve.
  ///
  /// - Returns: warnings.
  func checkURLs() throws -> [String] {
    let peerURLs = listenPeers + initialCluster.flatMap(\.urls)
    let warnings = try security.check(
      clientURLs: listenClients + operation.listenMetrics + operation.listenHTTP, peerURLs: peerURLs)
    if let url = peerURLs.first(where: { $0.socketPath != nil }) {
      throw UsageFailure("\(url.url): members talk over TCP; unix sockets are for clients")
    }
    return warnings
  }

  public var threads: ThreadPlan { ThreadPlan(cores: cores, memoryBytes: memory.budget?.bytes ?? .max) }

  /// This member's peer URLs, as the cluster knows them.
  var ownPeerURLs: [String] { initialCluster.first { $0.name == name }!.urls.map(\.url) }
  var otherPeerURLs: [String] { initialCluster.filter { $0.name != name }.flatMap { $0.urls.map(\.url) } }

  /// Reads `NAME=URL,NAME=URL...`; a name that comes again adds a URL.
  public static func parseCluster(_ text: String) throws -> [PeerAddress] {
    var members: [PeerAddress] = []
    for part in text.split(separator: ",").map({ $0.trimmingCharacters(in: .whitespaces) }) where !part.isEmpty {
      guard let equals = part.firstIndex(of: "="), equals != part.startIndex else {
        throw UsageFailure("--initial-cluster: '\(part)' is not of the form NAME=URL")
      }
      let name = String(part[..<equals])
      let endpoint = try Endpoint(
        String(part[part.index(after: equals)...]), flag: "--initial-cluster")
      if let position = members.firstIndex(where: { $0.name == name }) {
        members[position].urls.append(endpoint)
      } else {
        members.append(PeerAddress(name: name, urls: [endpoint]))
      }
    }
    return members
  }
}
