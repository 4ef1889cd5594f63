import MVCC
import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

/// An address in an `OperatorDay`, with the data directory and the process that are there.
final class SimulatedSite {
  /// A data directory.
  struct Data {
    var disk: SimulatedDisk
    var identity: ClusterIdentity
    /// Which line of writes the operator's actions have put the directory in. The checks go by this, never by
    /// `ClusterHistory`.
    var line: Int
    /// Whether the directory was copied and has not been started since, which `LogFingerprint` finds out.
    var isCopy: Bool = false
  }

  /// One direction of a connection.
  struct Link {
    let site: SimulatedSite
    let life: Int
  }

  final class Process {
    var core: ReplicaCore
    var historyGuard: HistoryGuard
    let disk: ReplicaDisk
    let mark: FoundingMark?
    var roster: ClusterRoster
    var status: ReplicaStatus = ReplicaStatus()
    var view: StoreView?
    var saved: ClusterHistory
    var links: [NodeID: Link] = [:]
    /// The URLs that callers have given.
    var introduced: [NodeID: String] = [:]
    let sink: SimulatedSink = SimulatedSink()

    init(core: ReplicaCore, historyGuard: HistoryGuard, disk: ReplicaDisk, mark: FoundingMark?, roster: ClusterRoster) {
      (self.core, self.historyGuard, self.disk, self.mark, self.roster) = (core, historyGuard, disk, mark, roster)
      saved = historyGuard.history
    }

    /// What the member shows to `peer` of its `FoundingMark`.
    func mark(for peer: NodeID) -> UInt64 { mark.flatMap { $0.founders.contains(peer) ? $0.hash : nil } ?? 0 }
  }

  let number: Int
  var data: Data?
  /// `--initial-cluster`, and whether `--initial-cluster-state` is `existing`.
  var flags: (members: [ClusterMember], isJoining: Bool) = ([], false)
  var process: Process?
  var life: Int = 0
  /// Sites reach each other if this is equal.
  var side: Int = 0

  init(number: Int) { self.number = number }

  var url: String { "http://s\(number)" }
  /// The member that founders' flags make of this address.
  var founder: ClusterMember {
    ClusterMember(id: NodeID(UInt64(number + 1)), name: "", peerURLs: [url], clientURLs: [])
  }
  var files: HistoryFiles? { data.map { HistoryFiles(in: OperatorDay.directory, on: $0.disk) } }
  var hasStoodDown: Bool { (try? files?.standDown()) != nil }
}
