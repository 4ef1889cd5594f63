import MVCC
import Primitives

// Watchers stand at the writer, so that a watcher and the first event after it have one order.

/// The watchers of this member, and where their events go.
struct WatchTable {
  private var registry = WatchRegistry()
  /// One an event loop, from its first watcher on.
  private var sinks: [any ReplySink] = []
  /// Whose the watcher of each slot is; of free slots, whose it was.
  private var sinkOfSlot = ChunkedArray<UInt16>()
  /// The revisions that were applied since the last `deliver`.
  private var unmatched: EventBatch?
  /// Set if a snapshot has replaced the state since then: the revision that the watchers had reached.
  private var interruptedAfter: Revision?

  var count: Int { registry.count }

  mutating func insert(_ request: WatchRequest, sink: any ReplySink) -> WatcherID {
    let id = registry.register(
      request.range, filter: request.filter, wantsPrevious: request.wantsPrevious)
    let place = sinks.firstIndex { $0 === sink } ?? sinks.count
    if place == sinks.count { sinks.append(sink) }
    // As many as there are event loops.
    let number = UInt16(place)
    if id.slot == sinkOfSlot.count {
      sinkOfSlot.append(number)
    } else {
      sinkOfSlot[id.slot] = number
    }
    return id
  }

  mutating func remove(_ id: WatcherID) { registry.cancel(id) }

  /// The revision through which all events have been delivered; nil if none wait.
  var deliveredRevision: Revision? { interruptedAfter ?? unmatched?.after }

  /// The store has made these revisions.
  @inline(__always)
  mutating func applied(_ events: EventBatch) {
    unmatched = EventBatch(after: unmatched?.after ?? events.after, through: events.through)
  }

  /// A snapshot has moved the store beyond `revision`. The events in between may be more than a client takes at once, so
  /// the watchers read them as history.
  mutating func interrupt(after revision: Revision) { interruptedAfter = deliveredRevision ?? revision }

  /// Delivers what happened since the last call. `view` must be published, and hold all of it.
  @inline(__always)
  mutating func deliver(from view: StoreView, into effects: inout Effects) {
    if let revision = interruptedAfter {
      interruptAll(after: revision, view, into: &effects)
    } else if let events = unmatched {
      match(events, in: view, into: &effects)
    }
    interruptedAfter = nil
    unmatched = nil
  }

  /// Tells every sink that its watchers are to go on from `view`, and forgets them.
  private mutating func interruptAll(after revision: Revision, _ view: StoreView, into effects: inout Effects) {
    for sink in sinks {
      effects.deliver(Reply(token: 0, outcome: .watchesInterrupted(after: revision, view)), to: sink)
    }
    registry.cancelAll()
  }

  /// Delivers the events of `batch`, which `view` holds, to the sinks of the watchers that they concern.
  ///
  /// Watchers that get the same events share their encoding; each sink gets the part of the list of
  /// watchers that is its own.
  private mutating func match(_ batch: EventBatch, in view: StoreView, into effects: inout Effects) {
    guard registry.count > 0 else { return }
    // As history, the events are read in steps.
    guard let deliveries = registry.match(batch, in: view) else {
      return interruptAll(after: batch.after, view, into: &effects)
    }
    var bySink = [[WatchDelivery]](repeating: [], count: sinks.count)
    for delivery in deliveries {
      if sinks.count == 1 {
        bySink[0].append(delivery)
        continue
      }
      // Where this delivery stands in each sink's list.
      var places = [Int](repeating: -1, count: sinks.count)
      for watcher in delivery.watchers {
        let sink = Int(sinkOfSlot[watcher.slot])
        if places[sink] < 0 {
          places[sink] = bySink[sink].count
          bySink[sink].append(
            WatchDelivery(watchers: WatcherList(watcher), events: delivery.events))
        } else {
          bySink[sink][places[sink]].watchers.append(watcher)
        }
      }
    }
    for (sink, deliveries) in zip(sinks, bySink) where !deliveries.isEmpty {
      effects.deliver(Reply(token: 0, outcome: .events(deliveries)), to: sink)
    }
  }
}
