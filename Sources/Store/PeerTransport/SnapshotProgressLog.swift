import Logging
import NIOCore
import Primitives
import Replica
import Synchronization

/// Logs the start, the progress and the end of the snapshot transfers in one direction. Called on any thread.
final class SnapshotProgressLog: Sendable {
  enum Direction { case sending, receiving }

  private struct Transfer {
    let index: LogIndex
    let started: NIODeadline
    var lastChunk: NIODeadline
    var lastLine: NIODeadline
    var isComplete: Bool = false
  }

  /// Time between two lines about one transfer.
  static let interval: TimeAmount = .seconds(5)
  /// A transfer without a chunk for so long is forgotten.
  private static let retention: TimeAmount = .seconds(60)

  private let direction: Direction
  private let log: Logger
  private let transfers: Mutex<[NodeID: Transfer]> = Mutex([:])

  init(_ direction: Direction, log: Logger) {
    self.direction = direction
    self.log = log
  }

  func note(_ chunk: SnapshotChunk, peer: NodeID, at now: NIODeadline = .now()) {
    let end = chunk.offset &+ UInt64(chunk.bytes.count)
    let due: Transfer? = transfers.withLock { transfers in
      transfers = transfers.filter { now - $0.value.lastChunk < Self.retention }
      let known = transfers[peer].flatMap { $0.index == chunk.index ? $0 : nil }
      var transfer = known ?? Transfer(index: chunk.index, started: now, lastChunk: now, lastLine: now)
      let isComplete = end >= chunk.fileBytes
      let isDue = known == nil || isComplete != transfer.isComplete || now - transfer.lastLine >= Self.interval
      transfer.lastChunk = now
      transfer.isComplete = isComplete
      if isDue { transfer.lastLine = now }
      transfers[peer] = transfer
      return isDue ? transfer : nil
    }
    guard let due else { return }
    let message: Logger.Message =
      switch (direction, due.isComplete) {
      case (.sending, false): "sending database snapshot"
      case (.sending, true): "sent database snapshot"
      case (.receiving, false): "receiving database snapshot"
      case (.receiving, true): "received database snapshot"
      }
    log.info(
      message,
      metadata: [
        "peer": "\(peer)", "snapshot-index": "\(chunk.index)", "bytes": "\(end)", "total-bytes": "\(chunk.fileBytes)",
        "took": "\((now - due.started).nanoseconds / 1_000_000)ms",
      ])
  }
}
