import NIOPosix

extension Disk {
  /// Runs what blocks, for however long.
  ///
  /// A file system of the network that doesn't answer keeps one thread for each caller, and an image takes minutes to
  /// unpack. NIO's own pool has no more threads than there are cores, and Swift's, on which the node's lease is renewed,
  /// neither.
  public static func onThread<Result: Sendable>(
    _ work: @escaping @Sendable () throws -> Result
  ) async throws -> Result {
    try await threads.runIfActive(work)
  }

  private static let threads: NIOThreadPool = {
    let pool = NIOThreadPool(numberOfThreads: 32)
    pool.start()
    return pool
  }()
}
