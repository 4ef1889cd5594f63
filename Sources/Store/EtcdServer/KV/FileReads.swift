import MVCC
import NIOCore
import NIOPosix

/// Runs reads that may need a value file on NIO's thread pool, so that the event loop never waits for the disk.
///
/// A read starts at once if few are running. Reads that had to wait go to the thread pool as one batch, and share the
/// wake-ups of the pool's thread and of the event loop. Each read must be small: a step of a transfer, or a response of
/// about that size.
final class FileReads {
  enum Limits {
    /// Batches under way: enough to keep a disk busy, and to get past one slow read.
    static let batches = 4
    /// Reads in one batch. Their results count against no connection's limit until they are sent.
    static let batchReads = 16
    /// Reads that may wait before new requests are refused. Transfers and watchers have one each, and are always taken.
    static let waiting = 65_536
  }

  /// One step of a pager.
  struct Piece: Sendable {
    var bytes: [UInt8] = []
    var isMore: Bool = false
    /// The pager, positioned after this piece.
    var rest: any ResponsePager
  }

  private struct Read {
    let make: @Sendable () throws -> any Sendable
    let done: (Result<any Sendable, any Error>) -> Void
  }

  private let eventLoop: any EventLoop
  private var waiting: CircularBuffer<Read> = []
  private var running: Int = 0

  init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

  var isFull: Bool { waiting.count >= Limits.waiting }

  /// Calls `make` on another thread, then `done` on the event loop.
  func run<Value: Sendable>(
    _ make: @escaping @Sendable () throws -> Value, done: @escaping (Result<Value, any Error>) -> Void
  ) {
    waiting.append(Read(make: make) { done($0.map { $0 as! Value }) })
    startBatch()
  }

  /// Makes a pager's next piece: at once if the view has no external values.
  func nextPiece(
    of pager: any ResponsePager, in view: StoreView, byteLimit: Int, done: @escaping (Result<Piece, ApplyError>) -> Void
  ) {
    let make: @Sendable () -> Piece = {
      var (rest, bytes) = (pager, [UInt8]())
      let isMore = rest.next(byteLimit: byteLimit, into: &bytes)
      return Piece(bytes: bytes, isMore: isMore, rest: rest)
    }
    guard view.hasExternalValues else { return done(.success(make())) }
    run {
      let piece = make()
      try view.checkValues()
      return piece
    } done: {
      done($0.mapError { _ in .valueUnavailable })
    }
  }

  private func startBatch() {
    guard running < Limits.batches, !waiting.isEmpty else { return }
    running += 1
    let batch = Array(waiting.prefix(Limits.batchReads))
    waiting.removeFirst(batch.count)
    let makers = batch.map(\.make)
    let bound = NIOLoopBound((self, batch), eventLoop: eventLoop)
    let made = NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { makers.map { Result(catching: $0) } }
    made.whenComplete { results in
      let (reads, batch) = bound.value
      reads.running -= 1
      reads.startBatch()
      for (place, read) in batch.enumerated() { read.done(results.flatMap { $0[place] }) }
    }
  }
}
