import MVCC
import Persistence
import Primitives

/// The components that keep a member within its memory budget.
struct MemberMemory: Sendable {
  let budget: MemoryBudget
  let values: ValueLog
  /// The memory settings for every store that the member builds.
  let store: StoreMemory
  /// Returns how many bytes of disk space tombstones may use. Blocks.
  let spillRoom: @Sendable () -> Int

  /// Removes the value files of an earlier run. Blocks.
  init(_ budget: MemoryBudget, directory: String, fileSystem: any FileSystem) throws(PersistenceError) {
    self.budget = budget
    values = try ValueLog(directory: directory + "/values", fileSystem: fileSystem, budget: budget)
    spillRoom = { max(fileSystem.freeBytes(at: directory) - budget.spillFileBytes, 0) }
    let spill: SpillSettings = SpillSettings(thresholdBytes: budget.spillBytes) {
      try? fileSystem.perform([.createDirectory(path: directory)])
      return try? fileSystem.mapScratchFile(in: directory, bytes: max($0, budget.spillFileBytes))
    }
    store = StoreMemory(
      values: values, inlineBytes: budget.inlineBytes, leastValueBytes: budget.leastValueBytes,
      responseBytes: budget.responseBytes, spill: spill)
  }
}

extension MappedFile: SpillChunk {}
