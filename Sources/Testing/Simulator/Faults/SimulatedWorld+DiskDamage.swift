import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage

// Damage to what was written and synced, mostly on a member that stands still. What the store promises:
//
// - The newest of two snapshots: the member starts from the one before; and if it was running, it notices that the
//   others can't use what it sends, and writes it again. Unless its log is damaged where the one before would need it:
//   that is two disks' worth of damage on one.
// - The log (`SimulatedWorld+LogDamage`), or all snapshots: the member repairs itself.
// - The whole disk: the member is replaced.
//
// All but the first may cost the member, so it happens only where the others can do without it.

extension SimulatedWorld {
  /// The paths of a member's snapshots, the oldest first.
  private func snapshots(of position: Int) -> [String] {
    members[position].disk.paths.filter { $0.hasPrefix("/data/snap/") && $0.hasSuffix(".snapshot") }
  }

  func newestSnapshot(of position: Int) -> String? { snapshots(of: position).last }

  /// The newest of two snapshots rots, under a running member too.
  mutating func rotNewestSnapshot(_ position: Int) {
    if random.oneIn(2) { crash(position) }
    let snapshots = snapshots(of: position)
    guard snapshots.count >= 2, let newest = snapshots.last,
      !members[position].rotten.contains(snapshots[snapshots.count - 2]),
      snapshots[snapshots.count - 2] >= members[position].oldestUsable
    else { return }
    report.diskFaults += 1
    members[position].rotten.insert(newest)
    rot(newest, of: position)
  }

  /// All snapshots rot.
  mutating func rotAllSnapshots(_ position: Int) {
    guard mayDamage(position) else { return }
    crash(position)
    report.diskFaults += 1
    members[position].isDamaged = true
    for path in snapshots(of: position) { rot(path, of: position) }
  }

  private mutating func rot(_ path: String, of position: Int) {
    let disk = members[position].disk
    guard let size = disk.contents(of: path)?.count, size > 0 else { return }
    trace("\(name(position))'s \(path) rots")
    for _ in 0...random.below(3) {
      disk.flipBit(path, at: Int(random.below(UInt64(size))), bit: UInt8(random.below(8)))
    }
  }

  /// One disk is lost, or as many at once as the members can do without.
  mutating func loseDisks(_ victim: Int) {
    let most = losableVoters
    guard most > 0 else { return }
    lose(victim, because: "its disk is gone")
    let others = present.filter { members[$0].running != nil }
    if most > 1, random.oneIn(2), let other = others.first { lose(other, because: "its disk is gone") }
  }
}
