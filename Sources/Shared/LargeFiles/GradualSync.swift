import Glibc

/// Syncs a large file in steps while it is written.
///
/// A backup often goes to a member's own disk. There, one sync of the whole file would hold up the log's syncs, and
/// with them every write of the store.
public struct GradualSync {
  /// What a sync of the log may have to wait behind.
  public static let stepBytes: Int = 2 << 20

  private let descriptor: CInt
  private var unsyncedBytes: Int = 0

  public init(descriptor: CInt) { self.descriptor = descriptor }

  /// Counts written bytes, and syncs when a step is full. Returns false, with `errno` set, if that sync fails.
  public mutating func wrote(_ count: Int) -> Bool {
    unsyncedBytes += count
    guard unsyncedBytes >= Self.stepBytes else { return true }
    unsyncedBytes = 0
    return fdatasync(descriptor) == 0
  }
}
