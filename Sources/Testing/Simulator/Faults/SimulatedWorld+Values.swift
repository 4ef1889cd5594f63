import Persistence
import Primitives
import Replica
import SimulatedStorage

// Members with memory budgets of a few kilobytes, so that values move to files and back all the time. The store's
// guarantees: clients see no difference; a member whose value files are damaged stops before it uses them, and
// restarts; the files shrink with the state.
//
// Budgets have their own random numbers, so that no other draw depends on them.

extension SimulatedWorld {
  private static let valueDirectory = "/data/values/"

  /// A member's budget until its next restart. Half of the seeds use no budgets; in the others, most starts get one.
  func memoryBudget(of position: Int) -> MemoryBudget? {
    if hasSmallBudgets {
      // The shares for the log and for requests stay large.
      var budget: MemoryBudget = MemoryBudget(bytes: 4 << 30)
      let small: MemoryBudget = MemoryBudget(bytes: Self.smallBudgetBytes)
      (budget.spillBytes, budget.spillFileBytes) = (small.spillBytes, small.spillFileBytes)
      (budget.residentBytes, budget.overflowBytes) = (small.residentBytes, small.overflowBytes)
      budget.turnBytes = small.turnBytes
      budget.startLogBytes = position % 2 == 0 ? 8 << 10 : 1 << 20
      return budget
    }
    guard options.limitsMemory ?? (report.seed / 2 % 2 == 0) else { return nil }
    var random = RandomSource(seed: report.seed ^ UInt64(position) << 32 ^ UInt64(members[position].life) << 48)
    func pick(_ choices: Int...) -> Int { choices[Int(random.below(UInt64(choices.count)))] }
    if random.oneIn(8) { return nil }
    var budget = MemoryBudget(bytes: 4 << 30)
    // Some budgets mix inline and external values among one key's versions, and evict the inline ones.
    budget.inlineBytes = pick(0, 6 << 10, 12 << 10, 24 << 10)
    budget.leastValueBytes = 1
    budget.blockBytes = pick(16, 64, 256)
    budget.cacheBytes = pick(0, 256, 2 << 10)
    budget.writeBytes = pick(1, 128, 512)
    budget.fileBytes = pick(128, 512, 2 << 10)
    budget.startLogBytes = pick(0, 512, 1 << 20)
    (budget.spillBytes, budget.spillFileBytes) = (pick(0, 12 << 10, 1 << 30), pick(256, 8 << 10))
    budget.turnBytes = pick(1 << 10, 16 << 10, 1 << 20)
    return budget
  }

  private func valueFiles(of position: Int) -> [String] {
    members[position].disk.paths.filter { $0.hasPrefix(Self.valueDirectory) }
  }

  /// Bits flip in the value files of a running member. Comes with every fault that makes snapshots rot.
  mutating func rotValues(_ position: Int) {
    let disk = members[position].disk
    for path in valueFiles(of: position) where members[position].running != nil {
      guard let size = disk.contents(of: path)?.count, size > 0 else { continue }
      // Only what has reached the disk can rot.
      guard (try? disk.perform([.syncData(path: path)])) != nil else { continue }
      trace("\(name(position))'s \(path) rots")
      report.diskFaults += 1
      members[position].hasRottenValues = true
      for _ in 0...size / 64 {
        disk.flipBit(path, at: Int(random.below(UInt64(size))), bit: UInt8(random.below(8)))
      }
    }
  }

  /// Restarts the members that have not met their damaged values yet: the last checks expect that nobody stops.
  mutating func restartMembersWithRottenValues() {
    for position in present where members[position].hasRottenValues { kill(position) }
  }

  /// When all is compacted, the value files hold little more than the few keys that are left.
  func checkValueFiles(of position: Int) throws {
    guard let budget = memoryBudget(of: position) else { return }
    let bytes = valueFiles(of: position).reduce(0) { $0 + (members[position].disk.contents(of: $1)?.count ?? 0) }
    let external = members[position].running?.status.memory?.externalBytes ?? 0
    // Each value has a length in front, which stays when the value goes.
    guard bytes > 4 * (2 * external + budget.fileBytes / 4) else { return }
    throw Violation("member \(members[position].id) has \(bytes) bytes of files for \(external) bytes of values", now)
  }
}
