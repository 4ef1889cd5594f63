import Primitives
import Raft

/// Permanent faults, chosen at random so that a majority can still work. Members are identified by their positions.
struct LastingFaults {
  /// What is wrong with one member's machine.
  struct Machine {
    /// How long each write of the log takes, and each turn of the core, in nanoseconds.
    var syncTime: UInt64?
    var turnTime: UInt64?
    var isDiskStalled: Bool = false
    var isDown: Bool = false
    /// The member crashes with a chance of one in this number, every 200 ms.
    var crashOneIn: UInt64?
  }

  /// Half of the longest round trip, which is three fifths of the election timeout.
  private static let longestLatency: UInt64 = 300_000_000

  /// The members that must go on serving.
  let majority: [Int]
  /// The one-way latency of every link, in nanoseconds.
  private(set) var latency: UInt64 = 0
  var cuts: [(from: Int, to: Int)] = []
  private(set) var machines: [Int: Machine] = [:]
  private(set) var thinLink: ThinLink?

  /// A star topology: the hub reaches all voters, and the other voters reach only the hub.
  init(hub: Int, of voters: [Int], _ random: inout RandomSource) {
    majority = voters
    let spokes: [Int] = voters.filter { $0 != hub }
    cuts = spokes.flatMap { from in spokes.filter { $0 != from }.map { (from, $0) } }
    if random.oneIn(4) { latency = random.below(Self.longestLatency) }
  }

  /// The members of a majority reach each other, and have undamaged disks. Anything may be wrong with the others.
  init(majorityOf voters: [Int], without damaged: [Int], among all: [Int], _ random: inout RandomSource) {
    var majority: [Int] = voters.filter { !damaged.contains($0) }
    while majority.count > voters.count / 2 + 1 { majority.remove(at: Int(random.below(UInt64(majority.count)))) }
    self.majority = majority
    if random.oneIn(2) { latency = random.below(Self.longestLatency) }
    if random.oneIn(8) { machines[majority[0]] = Machine(syncTime: random.below(1_500_000_000)) }
    for member in all where !majority.contains(member) {
      for other in random.oneIn(2) ? all : [] where other != member {
        cuts += [(member, other), (other, member)].filter { _ in random.oneIn(3) }
      }
      switch random.below(8) {
      case 0: machines[member] = Machine(syncTime: random.below(4_000_000_000))
      case 1, 2: machines[member] = Machine(isDiskStalled: true)
      case 3: machines[member] = Machine(turnTime: random.below(1_500_000_000))
      case 4: machines[member] = Machine(crashOneIn: 1 + random.below(15))
      case 5: machines[member] = Machine(isDown: true)
      case 6: thinLink = ThinLink(member: member, bytesPerSecond: (2 << 10) << random.below(5))
      default: break
      }
    }
  }

  /// The members outside the majority stay down.
  mutating func powerOffOthers(among all: [Int]) {
    for member in all where !majority.contains(member) { machines[member] = Machine(isDown: true) }
  }

  /// A follower takes one window of entries for each sync. With a seed's tiny window and a slow disk, that is less than
  /// the clients write, and all their requests time out. Tiny segments add a sync to every few batches. The
  /// product's windows and segments hold megabytes.
  mutating func fitSlowDisk(toWindowOf limits: Raft.Limits) {
    let hasTinyAppends: Bool = limits.inFlightMessages * limits.appendBytes < 4 << 10
    guard limits.inFlightMessages <= 3 || limits.inFlightBytes < 2 << 10 || hasTinyAppends else { return }
    machines[majority[0]]?.syncTime? /= 4
  }
}

extension LastingFaults: CustomStringConvertible {
  var description: String {
    var parts: [String] = ["majority \(majority.map { $0 + 1 })", "latency \(latency / 1_000_000) ms"]
    parts += cuts.map { "m\($0.from + 1) can't reach m\($0.to + 1)" }
    if let thinLink { parts.append("m\(thinLink.member + 1) receives \(thinLink.bytesPerSecond) bytes a second") }
    for (member, machine) in machines.sorted(by: { $0.key < $1.key }) {
      let faults: [String?] = [
        machine.syncTime.map { "syncs in \($0 / 1_000_000) ms" },
        machine.turnTime.map { "runs every \($0 / 1_000_000) ms" },
        machine.isDiskStalled ? "has a stalled disk" : nil, machine.isDown ? "is down" : nil,
        machine.crashOneIn.map { _ in "keeps crashing" },
      ]
      parts += faults.compactMap { $0.map { "m\(member + 1) \($0)" } }
    }
    return parts.joined(separator: ", ")
  }
}
