import HostEnvironment
import NIOPosix
import Synchronization

extension Disk {
  /// Runs what blocks, for however long.
  ///
  /// A file system of the network that doesn't answer keeps one thread for each caller, and an image takes minutes to
  /// unpack. NIO's own pool has no more threads than there are cores, and Swift's, on which the node's lease is renewed,
  /// neither.
  public static func onThread<Result: Sendable>(
    _ work: @escaping @Sendable () throws -> Result
  ) async throws -> Result {
    if simulatedHost != nil {
      try await Task.pause(for: .milliseconds(1))
      return try work()
    }
    let number = callers.add(1, ordering: .relaxed).newValue
    defer { callers.subtract(1, ordering: .relaxed) }
    guard number > pooledThreads, number <= mostThreads else { return try await threads.runIfActive(work) }
    // The whole pool may be waiting for one dead server.
    let extra = NIOThreadPool(numberOfThreads: 1)
    extra.start()
    defer { extra.shutdownGracefully { _ in } }
    return try await extra.runIfActive(work)
  }

  private static let pooledThreads: Int = 32
  /// Further callers wait for the pool.
  private static let mostThreads: Int = 1_024
  private static let callers: Atomic<Int> = Atomic(0)

  private static let threads: NIOThreadPool = {
    let pool = NIOThreadPool(numberOfThreads: pooledThreads)
    pool.start()
    return pool
  }()
}
