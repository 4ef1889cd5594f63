import MVCC
import Primitives

extension ReplicaCore {
  /// Registers a watcher from `request.startRevision` on, or replies that this revision is compacted or in the past.
  ///
  /// A watcher is registered only if the store has no events from its start revision on. Otherwise the server reads the
  /// history from a view on its own thread, and asks again from the end of that view.
  public mutating func watch(_ request: WatchRequest, token: UInt64, sink: any ReplySink) {
    // Use the store's revision, which includes entries that this pump has applied but not yet published.
    let current = store.revision
    let start = request.startRevision
    if start > .zero, start < store.compactRevision {
      effects.deliver(
        Reply(token: token, outcome: .watchCompacted(store.compactRevision)), to: sink)
    } else if start > .zero, start <= current {
      effects.deliver(Reply(token: token, outcome: .watchBehind(longEntry == nil ? store.publish() : view)), to: sink)
    } else {
      let id = watches.insert(request, sink: sink)
      let after = start > current ? Revision(start.rawValue - 1) : current
      effects.deliver(Reply(token: token, outcome: .watching(id, after: after)), to: sink)
    }
  }

  public mutating func cancelWatch(_ id: WatcherID) { watches.remove(id) }

  /// Replies with the current revision. The reply is delivered after all events up to that revision.
  public mutating func requestProgress(token: UInt64, sink: any ReplySink) {
    // A snapshot from the leader may just have been installed, and the events that it brings not be delivered yet.
    let revision = watches.deliveredRevision ?? store.revision
    effects.deliver(Reply(token: token, outcome: .progress(revision)), to: sink)
  }
}
