import Synchronization

/// Decides which written blocks of a `ValueLog` keep their contents in memory: the last ones that were written or read.
///
/// Each shard has its own lock and an equal part of the room, so threads that read files seldom meet.
struct BlockCache: Sendable {
  private struct Queue {
    /// Oldest first. Each block has its contents, and only `trim` takes them away.
    var blocks: [(block: ValueLog.Block, size: Int)] = []
    var bytes: Int = 0
    var room: Int = 0

    mutating func trim() {
      guard bytes > room else { return }
      // Many at once, since the rest of the array moves.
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

  /// - Parameter block: has its contents, and is not in the cache.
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
