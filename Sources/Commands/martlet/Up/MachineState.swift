import APIServer
import Foundation
import KubeClient
import NodeAgent

/// What a machine remembers from one start of `martlet up` to the next: `DATA/machine.json`.
///
/// A directory without the file is a new one, or one of a release that had none.
struct MachineState: Codable, Equatable, Sendable {
  /// The first node keeps its name and its data, however many nodes come and go beside it.
  struct FirstNode: Codable, Equatable, Sendable {
    /// What the other nodes' names begin with.
    var baseName: String
    var name: String
    /// Its data, below the cluster's; empty for the directory itself.
    var folder: String
  }

  /// This machine's share of a store that has members on other machines, or is about to.
  struct Store: Codable, Equatable, Sendable {
    /// The members that run here, by their folders below `store`. Other machines reach the first.
    var members: [String]
    /// `--initial-cluster` of a member that joined; nil on the machine that founded the store.
    var initialCluster: String?
    /// The first member's id, and the peer URL that the cluster knows it by; nil while that is on the loopback.
    var memberID: UInt64?
    var peerURL: String?
    /// Client URLs of the other machines' members.
    var peers: [String] = []
  }

  var address: String?
  /// The addresses of the bridge between the machine and its nodes' namespaces.
  var subnet: String?
  var firstNode: FirstNode?
  /// Nil while all members run here, one for each of `--store-ports`.
  var store: Store?
  /// The URL by which this machine joined as a node alone; nil on a control-plane machine.
  var workerOf: String?
  /// Set while the machine has the cluster's keys but no member: it must not found a store with them.
  var isJoining: Bool?
  /// Where other machines reach this one's API server and store member, for `martlet token create`.
  var apiServerURL: String?
  var storeURL: String?

  static let fileName = "machine.json"

  /// Whether the machine depends on others.
  var hasPeers: Bool { workerOf != nil || store?.peers.isEmpty == false }
  /// The address of one of them.
  var peerAddress: IPv4Address? {
    (store?.peers.first ?? workerOf).flatMap { Kubeconfig.Server(url: $0) }.flatMap { IPv4Address($0.host) }
  }

  init() {}

  init(directory: String) throws {
    let path = "\(directory)/\(Self.fileName)"
    guard let data = FileManager.default.contents(atPath: path) else {
      guard access(path, F_OK) != 0 else { throw StartFailure("cannot read \(path): run as the user who owns it") }
      self.init()
      return
    }
    do { self = try JSONDecoder().decode(Self.self, from: data) } catch {
      // Without it, a member of a larger cluster would found a store of its own.
      throw StartFailure(
        "\(path) is \(data.isEmpty ? "empty" : "damaged"): restore it from a copy, or remove this machine and "
          + "join it again. If no other machine has ever joined this one, delete the file")
    }
  }

  /// Whether the directory is that of a member of a cluster, so that a join command needs no secrets.
  func hasJoined(directory: String) -> Bool {
    workerOf != nil || isJoining != true && access(directory + "/pki/ca.key", F_OK) == 0
  }

  func save(directory: String) throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    do {
      let text = String(decoding: try encoder.encode(self), as: UTF8.self)
      try SecretFiles(directory: directory).write(Self.fileName, text + "\n")
    } catch { throw StartFailure("\(error)") }
  }

  /// The first node of a start with `count` nodes.
  ///
  /// - Parameters:
  ///   - base: `--node-name`, or its default.
  ///   - hasFolder: whether the data directory has a folder. A release without this file used `node` for a single node
  ///     and `node-1` for the first of several.
  func firstNode(count: Int, baseName base: String, hasFolder: (String) -> Bool) -> FirstNode {
    if let firstNode, base == firstNode.baseName { return firstNode }
    if workerOf != nil { return FirstNode(baseName: base, name: base, folder: "") }
    let beganAlone = hasFolder("node") == hasFolder("node-1") ? count == 1 : hasFolder("node")
    let isAlone = firstNode == nil ? beganAlone : count == 1
    return FirstNode(
      baseName: base, name: isAlone ? base : "\(base)-1", folder: firstNode?.folder ?? (beganAlone ? "node" : "node-1"))
  }
}
