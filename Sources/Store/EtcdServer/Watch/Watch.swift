import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives

/// One watcher of a watch stream.
final class Watch {
  enum State {
    /// The writer has been asked for a place behind `next`.
    case asking
    /// Reading the past from views, a step at a time.
    case catchingUp
    /// In its stream's `paused`, until the client has read or there is memory.
    case waitingForClient
    /// Standing at the writer.
    case live(WatcherID)
    case ended
  }

  /// Holds this one until its call ends (`WatchService.removeStream`). A write to a client that has just gone ends the call at once,
  /// in the middle of whatever sends to it.
  let stream: WatchStream
  let id: Int64
  let range: WatchRange
  var position: WatchPosition
  var state = State.asking
  let filter: WatchFilter
  let wantsPrevious: Bool
  let wantsProgress: Bool
  let fragments: Bool
  /// Something was sent since the last progress notification was due.
  var hasSent = false

  init(_ stream: WatchStream, id: Int64, _ request: WatchCreateRequest) {
    self.stream = stream
    self.id = id
    // An empty key means the smallest, as in etcd.
    range =
      request.key.isEmpty
      ? withUnsafeBytes(of: UInt8(0)) { WatchRange(key: $0, rangeEnd: request.rangeEnd) }
      : WatchRange(key: request.key, rangeEnd: request.rangeEnd)
    filter = request.filters
    wantsPrevious = request.wantsPrevious
    wantsProgress = request.wantsProgress
    fragments = request.fragments
    position = WatchPosition(next: Revision(request.startRevision))
  }

  /// The first revision that is to come.
  var next: Revision { position.next }
  var isLive: Bool { if case .live = state { true } else { false } }
  var isEnded: Bool { if case .ended = state { true } else { false } }
}

/// A Watch call: its watchers, by the ids that client and server know them by.
final class WatchStream {
  let call: Call
  var watches = WatchList()
  /// The watchers that wait for room, in the order in which they go on. Some may have ended.
  var paused: CircularBuffer<Watch> = CircularBuffer(initialCapacity: 1)
  /// The stream had room again, and no watcher was paused since.
  var mayResume: Bool = false
  /// The stream is in `WatchService`'s queue of steps.
  var isResumeQueued: Bool = false
  private var nextID: Int64 = 0
  /// The client asked how far the stream is, and the answer waits until every watcher has caught up.
  var wantsStreamProgress = false
  /// The writer has been asked for it.
  var isProgressAsked = false

  /// What the call said who makes it, as the loop numbers credentials; zero for nothing.
  var credential: UInt32 { hold.number }
  private let hold: CredentialTable.Hold
  /// Messages that wait until the member has caught up with the stream's login; nil if none need to.
  var held: [[UInt8]]?

  init(_ call: Call, credential: CredentialTable.Hold) {
    self.call = call
    hold = credential
  }

  // A watch that compaction ended keeps its id until the client cancels it, which is confirmed: clients count on both.

  private var compacted: [Int64] = []

  func rememberCompacted(_ id: Int64) {
    if compacted.count == EtcdServerLimits.compactedWatches { compacted.removeFirst() }
    compacted.append(id)
  }

  /// False if no watch of this id was ended by compaction.
  func forgetCompacted(_ id: Int64) -> Bool {
    guard let place = compacted.firstIndex(of: id) else { return false }
    compacted.remove(at: place)
    return true
  }

  func isTaken(_ id: Int64) -> Bool { watches[id] != nil || compacted.contains(id) }

  /// An id for a watcher whose client chose none.
  func takeFreeID() -> Int64 {
    while isTaken(nextID) { nextID += 1 }
    defer { nextID += 1 }
    return nextID
  }

  var isCaughtUp: Bool { watches.allSatisfy(\.isLive) }
  var wantsProgress: Bool { watches.contains(where: \.wantsProgress) }
}

/// The watchers of a stream, in the order of their ids.
///
/// Servers give ids in rising order, so nearly every watcher comes at the end; an array takes a quarter of a dictionary.
struct WatchList: Sequence {
  private var watches: [Watch] = []

  var count: Int { watches.count }
  var isEmpty: Bool { watches.isEmpty }

  /// The watcher of an id. O(log n).
  subscript(id: Int64) -> Watch? {
    let place = place(of: id)
    return place < watches.count && watches[place].id == id ? watches[place] : nil
  }

  /// Adds a watcher, whose id none has. O(1) for the highest id, else O(n).
  mutating func insert(_ watch: Watch) { watches.insert(watch, at: place(of: watch.id)) }

  /// Removes a watcher. O(n), of which there is little: pointers move.
  @discardableResult
  mutating func remove(_ id: Int64) -> Watch? {
    let place = place(of: id)
    guard place < watches.count, watches[place].id == id else { return nil }
    return watches.remove(at: place)
  }

  mutating func removeAll() { watches = [] }

  func makeIterator() -> IndexingIterator<[Watch]> { watches.makeIterator() }

  /// Where the first watcher of at least this id stands.
  private func place(of id: Int64) -> Int {
    guard let last = watches.last, last.id >= id else { return watches.count }
    return watches.partitioningIndex { $0.id >= id }
  }
}
