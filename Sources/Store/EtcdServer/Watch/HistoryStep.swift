import EtcdWire
import MVCC
import Primitives

/// One bounded step through a watcher's history, which any thread may read.
struct HistoryStep: Sendable {
  /// All the inputs that determine a step's events, except for the view's current revision.
  struct Query: Equatable, Sendable {
    let start: Revision
    let compactRevision: Revision
    let range: WatchRange
    let filter: WatchFilter
    let wantsPrevious: Bool
    let byteLimit: Int
  }

  let view: StoreView
  let query: Query

  init(_ watch: Watch, in view: StoreView, byteLimit: Int) {
    self.view = view
    query = Query(
      start: watch.next, compactRevision: view.compactRevision, range: watch.range, filter: watch.filter,
      wantsPrevious: watch.wantsPrevious, byteLimit: byteLimit)
  }

  func read(readsFiles: Bool) throws(ApplyError) -> EventRun {
    try view.events(
      from: query.start, through: view.revision, in: query.range, filter: query.filter,
      wantsPrevious: query.wantsPrevious,
      byteLimit: query.byteLimit, eventLimit: EtcdServerLimits.catchUpEvents, readsFiles: readsFiles)
  }
}

/// Caches the events of the last step that was read. Watchers that reconnect together read the same steps one after
/// another.
struct LastHistoryStep {
  private var last: (query: HistoryStep.Query, events: EventRun)?

  /// Reads no value files.
  mutating func read(_ step: HistoryStep) throws(ApplyError) -> EventRun {
    if let last, last.query == step.query, last.events.through <= step.view.revision { return last.events }
    let events: EventRun = try step.read(readsFiles: false)
    // One revision may exceed the step's limit by far.
    last = events.bytes.count <= 2 * EtcdServerLimits.catchUpBytes ? (step.query, events) : nil
    return events
  }
}
