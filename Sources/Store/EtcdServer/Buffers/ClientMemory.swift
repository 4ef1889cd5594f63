import HTTP2
import Synchronization

/// The memory that a member holds for all its clients: unread responses and unfinished requests. Any thread may use it.
///
/// # The problem
///
/// A per-stream limit doesn't bound the memory of thousands of streams. Yet a client that stops reading must not lose
/// data, and must not delay the clients that do read.
///
/// # The design
///
/// Watches, ranges and snapshots can stop at a position and go on from there. Before each piece they ask `SendPacer`,
/// whose answer depends on the sum that is held:
///
///     ample      up to 1/16 of the limit   a stream may run ahead of its client
///     scarce     up to 2/3                 a piece is made when the last has left, and is sized to leave at once
///     full       up to the limit           large pieces wait; stalled connections that hold the most are closed
///     exceeded                             all pieces wait; a connection that holds more than a little is closed
///
/// A revision can't be split, so a stalled stream may hold the unsent rest of a revision. gRPC streams share that
/// buffer (`SharedEvents`).
///
/// # What is left out
///
/// What an idle connection costs, and the kernel's socket buffers. Both are kept small, and neither is counted.
final class ClientMemory: Sendable {
  enum Level { case ample, scarce, full, exceeded }

  let held: HeldBytes
  let connections: Atomic<Int> = Atomic(0)
  /// What the stalled connections of one event loop may keep when memory is full.
  let stalledBytesPerLoop: Int
  private let scarceBytes: Int
  private let fullBytes: Int

  init(limit: Int, eventLoops: Int = 1) {
    held = HeldBytes(bound: limit, share: max(limit / 2_048, EtcdServerLimits.smallPieceBytes))
    scarceBytes = limit / 16
    fullBytes = limit / 3 * 2
    stalledBytesPerLoop = limit / 2 / eventLoops
  }

  var level: Level {
    let bytes = held.count
    return bytes < scarceBytes ? .ample : bytes < fullBytes ? .scarce : bytes <= held.bound ? .full : .exceeded
  }

  var isFull: Bool { held.count >= fullBytes }

  /// Whether events that gRPC streams share may be sent although memory is full. Otherwise a healthy watcher would wait
  /// in line with thousands of the gateway's stalled ones, which need a copy each.
  func admitsShared(_ bytes: Int) -> Bool { held.count + bytes <= held.bound / 6 * 5 }

  /// The size of a piece while memory is scarce. Any socket may block on its next piece, so one piece for every
  /// connection must fit in memory.
  var pieceBytes: Int {
    min(max(connectionShare, EtcdServerLimits.leastPieceBytes), EtcdServerLimits.socketWriteBytes)
  }

  /// The size of a write to TLS, which keeps a buffer as large as its largest write, rounded up to a power of two, for
  /// the life of the connection. A sixteenth is left for the records' headers.
  var tlsWriteBytes: Int { min(max(connectionShare / 4, 16 << 10), EtcdServerLimits.socketWriteBytes) / 16 * 15 }

  /// `TCP_NOTSENT_LOWAT`. Without it the kernel keeps megabytes for each stalled socket, which cgroup v2 charges to us.
  var unsentKernelBytes: Int { max(held.bound / 4_096, 16 << 10) }

  private var connectionShare: Int { held.bound / 4 / max(connections.load(ordering: .relaxed), 1) }
}
