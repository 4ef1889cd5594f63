import EtcdWire
import MVCC
import Persistence
import Primitives
import Raft
import SimulatedStorage

@testable import Replica

/// Keeps what a core answers.
final class RecordingSink: ReplySink, @unchecked Sendable {
  // Used on the test's thread alone.
  private(set) var replies: [Reply] = []
  func deliver(_ replies: [Reply]) { self.replies += replies }
}

extension ProposalBatch {
  /// One command, with token 1, whose request `make` writes.
  static func one(_ kind: CommandKind, sink: RecordingSink, _ make: (inout [UInt8]) -> Void) -> Self {
    var body: [UInt8] = []
    make(&body)
    var commands: [UInt8] = []
    body.withUnsafeBytes { CommandBatch.append(kind, body: $0, to: &commands) }
    return ProposalBatch(commands: commands, tokens: [1], sink: sink)
  }

  /// The grant of a lease, with token 1.
  static func grant(_ lease: LeaseID, seconds: Int64, sink: RecordingSink) -> Self {
    var body: [UInt8] = []
    body.append(field: 1, int64: seconds)
    body.append(field: 2, int64: lease.rawValue)
    var commands: [UInt8] = []
    body.withUnsafeBytes {
      CommandBatch.appendLeaseGrant(id: lease, minimumSeconds: 1, body: $0, to: &commands)
    }
    return ProposalBatch(commands: commands, tokens: [1], sink: sink)
  }
}

/// A few cores that talk to each other at once and whose disks answer at once: for tests of what the cores say,
/// in a situation that the test makes step by step. Faults belong in the simulator.
final class CoreCluster {
  /// What all members have logged.
  private(set) var warnings: [String] = []
  private(set) var recordedRepairs = 0
  /// The status that each member has published last.
  private(set) var published: [Int: ReplicaStatus] = [:]
  private(set) var cores: [ReplicaCore] = []
  private var disks: [ReplicaDisk] = []
  /// What lies under each member.
  private(set) var devices: [SimulatedDisk] = []
  private var now = Instant(nanoseconds: 1_000_000_000)
  /// Members that hear and are heard by nobody.
  var isolated: Set<Int> = []
  /// Members whose disk doesn't answer, with the write that it holds back.
  private var stalled: [Int: DiskJob?] = [:]
  /// Messages for which this holds get lost.
  var isLost: (PeerMessage) -> Bool = { _ in false }
  /// Set to an empty list, it collects the long entries instead of applying them, until `finishLongEntries`.
  var longEntries: [(member: Int, task: BackgroundTask)]?
  /// Gets what a member's readers see while it loads a snapshot.
  var onLoading: (StoreView, ReplicaStatus) -> Void = { _, _ in }

  /// - Parameter named: whether the members know each other's names from the start.
  init(
    members: Int, settings: ReplicaSettings = ReplicaSettings(), sequenceBase: UInt64 = 1, named: Bool = true,
    budget: MemoryBudget? = nil
  ) throws {
    let founders = (1...members).map {
      ClusterMember(
        id: NodeID(UInt64($0)), name: named ? "m\($0)" : "", peerURLs: ["http://m\($0)"], clientURLs: [])
    }
    for founder in founders {
      let identity = ClusterIdentity(cluster: 1, member: founder.id)
      let device = SimulatedDisk(seed: founder.id.rawValue)
      devices.append(device)
      let (recovered, disk) = try RecoveredReplica.open(
        directory: "/data", identity: identity, founders: founders, fileSystem: device,
        logSettings: LogSettings(segmentBytes: 16 << 10, preparedSegments: 1), budget: budget)
      cores.append(
        ReplicaCore(
          identity: identity, settings: settings, recovered: recovered, now: now,
          sequenceBase: sequenceBase, random: RandomSource(seed: founder.id.rawValue)))
      disks.append(disk)
    }
  }

  /// Kills a member, lets `harm` change its files, and starts it again.
  func restart(_ member: Int, harm: (SimulatedDisk) throws -> Void = { _ in }) throws {
    let (identity, settings) = (cores[member].identity, cores[member].settings)
    devices[member].killProcess()
    try harm(devices[member])
    let (recovered, disk) = try RecoveredReplica.open(
      directory: "/data", identity: identity, founders: [], fileSystem: devices[member],
      logSettings: LogSettings(segmentBytes: 16 << 10, preparedSegments: 1))
    cores[member] = ReplicaCore(
      identity: identity, settings: settings, recovered: recovered, now: now, sequenceBase: now.nanoseconds,
      random: RandomSource(seed: now.nanoseconds))
    disks[member] = disk
  }

  /// The leader of the highest term.
  var leader: Int? {
    cores.indices.filter { cores[$0].role == .leader }
      .max { cores[$0].raft.term < cores[$1].raft.term }
  }

  /// Lets a core take in something, and all cores draw their conclusions until nothing is left to do.
  func act(_ member: Int, _ input: (inout ReplicaCore) -> Void) {
    input(&cores[member])
    settle()
  }

  /// A client puts the key `key` at a member.
  func put(at member: Int, answering sink: RecordingSink) {
    let batch = ProposalBatch.one(.put, sink: sink) { body in
      [UInt8]("key".utf8).withUnsafeBytes { body.append(field: 1, bytes: $0) }
    }
    act(member) { $0.submit(batch) }
  }

  func saturate(_ member: Int) { cores[member].batchWait = BatchWait(nanoseconds: 6_000_000) }

  /// From now on the member's log writes take until `resumeDisk`.
  func stallDisk(of member: Int) { stalled[member] = .some(nil) }

  func resumeDisk(of member: Int) {
    guard let held = stalled.removeValue(forKey: member), let job = held else { return }
    act(member) { $0.logWritten(self.disks[member].perform(job)) }
  }

  func finishLongEntries() {
    for (member, task) in longEntries.take() ?? [] {
      act(member) { $0.backgroundFinished(self.disks[member].perform(task)) }
    }
  }

  /// Lets time pass, in ticks.
  func tick(_ count: Int, only members: [Int]? = nil) {
    for _ in 0..<count {
      now = now.advanced(by: .milliseconds(100))
      for member in members ?? Array(cores.indices) { cores[member].advance(to: now) }
      settle()
    }
  }

  /// Lets less time pass than a tick.
  func wait(_ duration: Duration) {
    now = now.advanced(by: duration)
    for member in cores.indices { cores[member].advance(to: now) }
    settle()
  }

  private func settle() {
    var isBusy = true
    while isBusy {
      isBusy = false
      for member in cores.indices {
        if let (file, view, status) = cores[member].beginLoading() {
          onLoading(view, status)
          cores[member].finishLoading(disks[member].load(file))
        }
        cores[member].pump()
        cores[member].validate()
        let effects = cores[member].takeEffects()
        if effects.isEmpty, !cores[member].hasMaintenance { continue }
        isBusy = true
        if let status = effects.published?.status { published[member] = status }
        warnings += effects.warnings.map(\.message)
        for delivery in effects.deliveries { delivery.sink.deliver(delivery.replies) }
        for (to, message) in effects.sends {
          let target = Int(to.rawValue) - 1
          // One that was added and never started hears nothing either.
          guard cores.indices.contains(target) else { continue }
          if isolated.contains(member) || isolated.contains(target) || isLost(message) { continue }
          cores[target].receive(message, from: NodeID(UInt64(member + 1)))
        }
        if let job = effects.log {
          if stalled.keys.contains(member) {
            stalled[member] = .some(job)
          } else {
            cores[member].logWritten(disks[member].perform(job))
          }
        }
        for task in effects.background {
          if case .noteDamage = task { recordedRepairs += 1 }
          if case .apply = task, longEntries != nil {
            longEntries?.append((member, task))
            continue
          }
          cores[member].backgroundFinished(disks[member].perform(task))
        }
      }
    }
  }
}
