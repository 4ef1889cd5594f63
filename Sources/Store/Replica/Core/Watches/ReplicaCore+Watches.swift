import MVCC
import Primitives

extension ReplicaCore {
  /// Sets up a watcher from `request.startRevision` on, or says why it can't stand here yet.
  ///
  /// A start in the past is only taken if nothing has happened since: the server reads the past from a
  /// view on its own thread, and asks again from where the view ends.
  public mutating func watch(_ request: WatchRequest, token: UInt64, sink: any ReplySink) {
    // Later entries of this pump may be applied and not published yet; they count as the present.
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

  /// Answers with the current revision, behind every event up to it.
  public mutating func requestProgress(token: UInt64, sink: any ReplySink) {
    // A snapshot from the leader may just have been installed, and the events that it brings not be delivered yet.
    let revision = watches.deliveredRevision ?? store.revision
    effects.deliver(Reply(token: token, outcome: .progress(revision)), to: sink)
  }
}
