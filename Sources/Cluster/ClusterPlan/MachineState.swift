import Primitives

/// What a machine remembers from one start of `martlet up` to the next: `DATA/machine.json`.
///
/// A directory without the file is a new one, or one of a release that had none.
public struct MachineState: Codable, Equatable, Sendable {
  /// The `--initial-cluster-token` of every store that `martlet up` founds.
  public static let clusterToken: String = "martlet-up"

  /// The first node keeps its name and its data, however many nodes come and go beside it.
  public struct FirstNode: Codable, Equatable, Sendable {
    /// The prefix of the other nodes' names.
    public var baseName: String
    public var name: String
    /// The node's data folder, relative to the machine's data directory; empty if it is that directory itself.
    public var folder: String

    public init(baseName: String, name: String, folder: String) {
      self.baseName = baseName
      self.name = name
      self.folder = folder
    }
  }

  /// This machine's share of a store that has members on other machines, or is about to.
  public struct Store: Codable, Equatable, Sendable {
    /// The members on this machine, by their folder names in `store`. Only the first is reachable from other machines.
    public var members: [String]
    /// `--initial-cluster` of a member that joined; nil on the machine that founded the store.
    public var initialCluster: String?
    /// The first member's id, and the peer URL that the cluster knows it by; nil while that is on the loopback.
    public var memberID: UInt64?
    public var peerURL: String?
    /// Client URLs of the other machines' members.
    public var peers: [String] = []
    /// From `martlet rejoin` until the store has a quorum: client URLs at which a member with a new address may answer,
    /// and the `ID=URL` of those that did.
    public var movedPeers: [String]?
    public var peerHints: [String]?
    /// Set from a stop that the member's removal has caused until the next start, so that `martlet status` and
    /// `martlet doctor` can say why nothing runs.
    public var wasRemoved: Bool?

    public init(
      members: [String], initialCluster: String? = nil, memberID: UInt64? = nil, peerURL: String? = nil,
      peers: [String] = []
    ) {
      self.members = members
      self.initialCluster = initialCluster
      self.memberID = memberID
      self.peerURL = peerURL
      self.peers = peers
    }
  }

  public var address: String?
  /// The machine's address of the second IP family, in a dual-stack cluster.
  public var secondAddress: String?
  /// Nil before the first start, and in the file of an earlier release, which had ``ClusterNetwork/standard``.
  public var network: ClusterNetwork?
  /// After a restore that had to guess the pod range, and until the next start: the nodes' lowest and highest ranges.
  public var restoredNodeRanges: String?
  /// Set while the machine has yet to learn whether a machine at the address of its last start is its original.
  public var hasMoved: Bool?
  /// The API server's URLs that a cluster's only server has left, each with the time in seconds since 1970.
  public var leftServers: [String: Int64]?
  /// The `--virtual-ip` that this machine has given the cluster. While the flag stays, it doesn't undo others' changes.
  public var publishedVirtualIP: String?
  /// The addresses of the bridge between the machine and its nodes' namespaces.
  public var subnet: String?
  public var firstNode: FirstNode?
  /// Nil while all members run here, one for each of `--store-ports`.
  public var store: Store?
  /// The URL by which this machine joined as a node alone; nil on a control-plane machine.
  public var workerOf: String?
  /// The public half of the token in a worker's latest join command. That command may run at every boot, and must not
  /// bring a removed worker back.
  public var joinTokenID: String?
  /// The same as ``Store/wasRemoved``, for a worker.
  public var workerWasRemoved: Bool?
  /// Set while the machine has the cluster's keys but no member: it must not found a store with them.
  public var isJoining: Bool?
  /// Where other machines reach this one's API server and store member, for `martlet token create`.
  public var apiServerURL: String?
  public var storeURL: String?
  /// The API server by `--node-external-ip`, for workers.
  public var externalURL: String?

  public static let fileName = "machine.json"

  /// Whether no other machine reaches this one at `host`. A machine that keeps to loopback advertises its bridge.
  public func isLocalOnly(_ host: IPAddress) -> Bool {
    if host.isLoopback { return true }
    // A remembered bridge may no longer exist, and the machine may have moved into its subnet.
    guard address != host.description, let blocks: [CIDR] = subnet.flatMap(CIDR.networks) else { return false }
    return blocks.contains { $0.contains(host) }
  }

  /// What a machine keeps when it leaves its cluster: only its first node's name and folder.
  public var afterLeaving: MachineState {
    var left: MachineState = MachineState()
    left.firstNode = firstNode
    return left
  }

  /// Whether the last stop was caused by the machine's removal.
  public var wasRemoved: Bool {
    get { store?.wasRemoved == true || workerWasRemoved == true }
    set {
      store?.wasRemoved = newValue ? true : nil
      workerWasRemoved = newValue && workerOf != nil ? true : nil
    }
  }

  /// Whether the machine depends on others.
  public var hasPeers: Bool { workerOf != nil || store?.peers.isEmpty == false }

  public init() {}

  /// The folder of the first node; nil on a machine that has had none. It outlasts a loss of this file, so that the
  /// node finds its volumes and its trash whatever the machine's role is now.
  public func nodeFolder(hasFolder: (String) -> Bool) -> String? {
    if let firstNode { return firstNode.folder }
    // A worker keeps its node's files in the data directory itself.
    return [("node", "node/volumes"), ("node-1", "node-1/volumes"), ("", "volumes/.homes"), ("", "kubelet")]
      .first { hasFolder($0.1) }?.0
  }

  /// The first node of a start with `count` nodes.
  ///
  /// - Parameters:
  ///   - base: `--node-name`, or its default.
  ///   - hasFolder: whether the data directory has a folder. A release without this file used `node` for a single node
  ///     and `node-1` for the first of several.
  public func firstNode(count: Int, baseName base: String, hasFolder: (String) -> Bool) -> FirstNode {
    if let firstNode, base == firstNode.baseName { return firstNode }
    if workerOf != nil { return FirstNode(baseName: base, name: base, folder: "") }
    let beganAlone = hasFolder("node") == hasFolder("node-1") ? count == 1 : hasFolder("node")
    let isAlone = firstNode == nil ? beganAlone : count == 1
    let folder: String = nodeFolder(hasFolder: hasFolder) ?? (beganAlone ? "node" : "node-1")
    return FirstNode(baseName: base, name: isAlone ? base : "\(base)-1", folder: folder)
  }
}
