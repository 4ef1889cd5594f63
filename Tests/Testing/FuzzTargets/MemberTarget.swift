import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// A whole member, not only its store: a committed entry may also concern the members themselves, their alarms and
// their releases.

/// The input as entries that are committed. A member that takes them one by one, one that takes them all at once, and
/// this one after a restart must agree.
func fuzzMember(_ bytes: [UInt8]) {
  let payloads = entries(bytes)
  let disk = SimulatedDisk(seed: 4)
  let slow = FuzzedMember(on: SimulatedDisk(seed: 5))
  let fast = FuzzedMember(on: disk)
  for payload in payloads { slow.take([payload]) }
  fast.take(payloads)
  let restarted = FuzzedMember(on: disk)
  restarted.take([])
  // One may stop, as where the cluster has risen to a level that it doesn't know.
  guard !slow.hasFailed, !fast.hasFailed, !restarted.hasFailed else { return }
  for other in [fast, restarted] {
    invariant(
      other.status.appliedIndex == slow.status.appliedIndex && other.status.stateHash == slow.status.stateHash,
      "members that applied the same entries have other states")
    invariant(
      other.status.members == slow.status.members && other.status.alarms == slow.status.alarms
        && other.status.featureLevel == slow.status.featureLevel && other.status.releases == slow.status.releases,
      "members that applied the same entries disagree about themselves")
  }
}

/// A member whose leader is the fuzzer, and whose disk answers at once.
private final class FuzzedMember {
  private static let leader = NodeID(2)
  private var core: ReplicaCore
  private let files: ReplicaDisk
  private(set) var status = ReplicaStatus()

  var hasFailed: Bool { core.failure != nil }

  init(on disk: SimulatedDisk) {
    disk.killProcess()
    let identity = ClusterIdentity(cluster: 1, member: NodeID(1))
    let founders = [identity.member, Self.leader].map {
      ClusterMember(id: $0, name: "", peerURLs: ["http://m\($0)"], clientURLs: [])
    }
    var settings = ReplicaSettings()
    settings.snapshotCount = 4
    do {
      let opened = try RecoveredReplica.open(
        directory: "/data", identity: identity, founders: founders, fileSystem: disk,
        logSettings: LogSettings(segmentBytes: 256 << 10, preparedSegments: 1))
      files = opened.disk
      core = ReplicaCore(
        identity: identity, settings: settings, recovered: opened.recovered, now: Instant(nanoseconds: 1),
        sequenceBase: 1, random: RandomSource(seed: 1))
    } catch { invariantFailure("a member can't read its own files: \(error)") }
    settle()
  }

  /// The leader sends entries, and says that all there are now are committed.
  func take(_ payloads: [[UInt8]]) {
    let last = core.lastEntry
    var entries: [Entry] = []
    for payload in payloads {
      entries.append(Entry(index: last.index + UInt64(entries.count + 1), term: Term(1), payload: payload))
    }
    let append = Message.Append(
      previousIndex: last.index, previousTerm: last.term, commit: last.index + UInt64(entries.count),
      entries: entries)
    core.receive(
      .raft(Message(from: Self.leader, to: NodeID(1), term: Term(1), body: .append(append))), from: Self.leader)
    settle()
  }

  private func settle() {
    var isBusy = true
    while isBusy {
      core.pump()
      let effects = core.takeEffects()
      if let published = effects.published { status = published.status }
      isBusy = effects.log != nil || !effects.background.isEmpty
      if let job = effects.log { core.logWritten(files.perform(job)) }
      for task in effects.background { core.backgroundFinished(files.perform(task)) }
    }
  }
}

func memberSeeds() -> [[UInt8]] {
  /// An entry about the cluster itself, as `Docs/Internals/Formats.md` has it.
  func entry(_ kind: UInt8, member: UInt64? = nil, _ rest: [UInt8] = []) -> [UInt8] {
    var payload: [UInt8] = [2, kind]
    if let member { payload.append(littleEndian: member) }
    payload += rest
    var bytes: [UInt8] = []
    bytes.append(littleEndian: UInt16(payload.count))
    return bytes + payload
  }
  let comesAndGoes = [
    entry(3, member: 3, [1, 1, 1, 0x63]), entry(2, [1, 1, 3, 0, 0, 0, 0, 0, 0, 0]), entry(4, member: 3),
  ]
  let rises = [
    entry(7, member: 1, [1, 0, 4, 0]), entry(7, member: 2, [1, 0, 4, 0]), entry(8, [4, 0]),
    entry(9, member: 2, [1, 0x31]), entry(1, member: 1, [1, 0x61, 0]),
  ]
  return applySeeds() + [Array(comesAndGoes.joined()), Array(rises.joined())]
}
