import MVCC
import Persistence
import Primitives

/// What a member with a budget needs to keep within it.
struct MemberMemory: Sendable {
  let budget: MemoryBudget
  let values: ValueLog
  /// For each store that the member builds.
  let store: StoreMemory

  /// Removes the value files of an earlier run. Blocks.
  init(_ budget: MemoryBudget, directory: String, fileSystem: any FileSystem) throws(PersistenceError) {
    self.budget = budget
    values = try ValueLog(directory: directory + "/values", fileSystem: fileSystem, budget: budget)
    store = StoreMemory(
      values: values, inlineBytes: budget.inlineBytes, leastValueBytes: budget.leastValueBytes,
      responseBytes: budget.responseBytes)
  }
}
