import Synchronization

/// Decides which written blocks of a `ValueLog` keep their contents in memory: the last ones that were written or read.
///
/// Each shard has its own lock and an equal share of the capacity, so threads that read files rarely contend.
struct BlockCache: Sendable {
  private struct Queue {
    /// The cached blocks, oldest first. Each has its contents in memory, and only `trim` drops them.
    var blocks: [(block: ValueLog.Block, size: Int)] = []
    var bytes: Int = 0
    var room: Int = 0

    mutating func trim() {
      guard bytes > room else { return }
      // Evict many blocks at once, since each removal shifts the rest of the array.
      var count: Int = 0
      while count < blocks.count, bytes > room - room / 64 {
        let (block, size) = blocks[count]
        _ = block.lock.withLock { _ in block.bytes.take() }
        bytes -= size
        count += 1
      }
      blocks.removeFirst(count)
    }
  }

  private final class Shard: Sendable {
    let queue: Mutex<Queue> = Mutex(Queue())
  }

  private static let mostShards: Int = 16
  private let shards: [Shard]

  init(budget: MemoryBudget) {
    // A shard must have room for the largest values.
    let count: Int = min(max(budget.cacheBytes / (4 * budget.writeBytes), 1), Self.mostShards)
    shards = (0..<count).map { _ in Shard() }
    resize(bytes: budget.cacheBytes)
  }

  /// - Parameter block: must have its contents in memory, and must not be in the cache yet.
  func insert(_ block: ValueLog.Block, size: Int) {
    shards[Int(block.number) % shards.count].queue.withLock { queue in
      queue.blocks.append((block, size))
      queue.bytes += size
      queue.trim()
    }
  }

  func resize(bytes: Int) {
    for shard in shards {
      shard.queue.withLock { queue in
        queue.room = bytes / shards.count
        queue.trim()
      }
    }
  }
}
