import HTTP2
import MVCC
import Primitives
import Replica

/// The watchers of one event loop that are registered with the writer, and the delivery of their events.
///
/// A watcher is in here exactly while its state is `.live`.
final class LiveWatches {
  private let front: any ReplicaFront
  private let responder: Responder
  private let pacer: SendPacer
  private let sender: WatchSender
  /// The maximum bytes of events that are sent in one response without splitting.
  private let responseLimit: Int
  /// Indexed by the slot of the `WatcherID`, because a dictionary would cost a hash for each event of each watcher. The
  /// writer reuses slots, so a lookup also compares the id in the watcher's state.
  private var entries = ChunkedArray<Watch?>()
  private(set) var count = 0

  init(_ context: LoopContext, sender: WatchSender) {
    front = context.front
    responder = context.responder
    pacer = context.pacer
    self.sender = sender
    responseLimit = min(EtcdServerLimits.watchResponseBytes, context.settings.maxRequestBytes)
  }

  /// The writer has registered the watcher under `id`.
  func insert(_ watch: Watch, id: WatcherID) {
    while entries.count <= id.slot { entries.append(nil) }
    if entries[id.slot] == nil { count += 1 }
    entries[id.slot] = watch
    watch.state = .live(id)
  }

  /// Gives a watcher another state, and unregisters it if it was live.
  func remove(_ watch: Watch, as state: Watch.State) {
    if case .live(let id) = watch.state {
      if entries[id.slot] != nil { count -= 1 }
      entries[id.slot] = nil
      front.cancelWatch(id)
    }
    watch.state = state
  }

  /// Makes a watcher, live or not, wait at its position until its stream has room.
  func pause(_ watch: Watch) {
    if watch.isEnded { return }
    remove(watch, as: .waitingForClient)
    watch.stream.paused.append(watch)
    watch.stream.mayResume = false
    pacer.wait(watch.stream.call)
  }

  /// Removes all watchers, which the writer has dropped already. They have to catch up.
  func takeAll() -> [Watch] {
    let watches: [Watch] = entries.compactMap { $0 }
    for watch in watches { watch.state = .catchingUp }
    entries = ChunkedArray()
    count = 0
    return watches
  }

  private subscript(id: WatcherID) -> Watch? {
    guard id.slot < entries.count, let watch = entries[id.slot], case .live(id) = watch.state else { return nil }
    return watch
  }

  // MARK: Delivering events

  /// Sends the events of an applied batch to their watchers.
  func deliver(_ delivery: WatchDelivery) {
    let run = delivery.events
    guard let first = run.parts.first, let last = run.parts.last else { return }
    let revision = max(run.through, last.revision)
    // Usually the whole run goes to every watcher in one piece: then only the watcher's id differs.
    guard let whole = run.contiguousRange, whole.count <= responseLimit,
      case let header = responder.encodedHeader(revision, front.term),
      WatchFanOut.takes(header: header.count, events: whole.count)
    else {
      for id in delivery.watchers {
        if let watch = self[id] { send(run, to: watch) }
      }
      return
    }
    withUnsafeTemporaryAllocation(byteCount: WatchFanOut.space, alignment: 8) { buffer in
      header.withUnsafeBytes { header in
        run.bytes.withUnsafeBytes { bytes in
          var fanOut = WatchFanOut(
            buffer: buffer, header: header, events: UnsafeRawBufferPointer(rebasing: bytes[whole]))
          var stream: WatchStream?
          var messages: UInt64 = 0
          defer {
            responder.metrics.streamedOut[EtcdMethod.watch.rawValue] &+= messages
            responder.metrics.watchEvents &+= messages &* UInt64(run.count)
          }
          func sendGathered(isDone: Bool) {
            guard let stream else { return }
            responder.metrics.sentBytes &+= UInt64(fanOut.send(to: stream))
            let connection = stream.call.connection
            // Large output is flushed at once, so that its client can read while the next stream's output is written. A
            // connection with a flush already pending has many streams, so let them share a larger write.
            if connection.unflushedBytes >= (isDone && !connection.isFlushPending ? 8 << 10 : 64 << 10) {
              connection.flush()
            }
            pacer.didSend(on: stream.call)
            responder.flushLater(connection)
          }
          var left = delivery.watchers.count
          for id in delivery.watchers {
            defer { left -= 1 }
            guard let watch = self[id] else { continue }
            if watch.stream !== stream || !fanOut.hasRoom {
              sendGathered(isDone: watch.stream !== stream)
              stream = nil
              // Sending may have resumed other watchers, or closed a connection.
              guard watch.isLive else { continue }
              let fitting = sender.room(on: watch.stream) / fanOut.messageSize
              guard watch.next <= first.revision, fitting > 0, !pacer.memory.isFull else {
                send(run, to: watch)
                continue
              }
              stream = watch.stream
              fanOut.begin(watch.stream, min(left, fitting, watch.stream.watches.count))
            } else if watch.next > first.revision {
              sendGathered(isDone: false)
              stream = nil
              send(run, to: watch)
              continue
            }
            watch.hasSent = true
            watch.position.advance(to: run.through.next)
            fanOut.append(watch.id)
            messages &+= 1
          }
          sendGathered(isDone: true)
        }
      }
    }
  }

  private func send(_ run: EventRun, to watch: Watch) {
    if !sender.send(run, to: watch, run.through) { pause(watch) }
  }
}
