import EventLoops
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeSchema
import NIOCore
import NIOPosix
import Primitives

/// One client's watch, from the queue to the response.
final class WatchStream: Sendable {
  enum Limits {
    /// How long a busy watch gathers events for one write. A quiet watch sends its event at once. The time doubles
    /// while each pause gathers several events.
    static let gathering: ClosedRange<Duration> = .milliseconds(4) ... .milliseconds(16)
    /// How often a watch that allows it gets a bookmark.
    static let bookmarkInterval: Duration = .seconds(60)
    /// The last bookmark comes this long before the end, so that the next watch begins there.
    static let lastBookmark: Duration = .seconds(2)
    /// How long a watch waits for the cache to reach its start revision. After that the client gets an error that makes
    /// it list again: the store may have been replaced by an older copy, and the client would miss every change up to
    /// that revision.
    static let futureWait: Duration = .seconds(15)
  }

  private let cache: WatchCache
  private let converter: ObjectConverter
  private let watcher: Watcher
  private let prefix: String
  private let events: WatchEvents
  private let sendsInitialEventsEnd: Bool
  private let allowsBookmarks: Bool
  private let duration: Duration
  /// The selectors, where they can be matched only after conversion.
  private let selection: ListOptions?
  /// Nil for a built-in resource.
  private let definition: DefinitionWatch?
  /// Nil unless the client is a node, whose certificate may be revoked during the watch.
  private let node: (user: UserInfo, revocations: WorkerRevocations)?

  init(
    _ watcher: Watcher, of reader: ObjectReader, for user: UserInfo, events: WatchEvents, _ options: ListOptions,
    duration: Duration, definition: DefinitionWatch? = nil
  ) {
    node = user.nodeName == nil ? nil : (user, reader.revocations)
    self.definition = definition
    (cache, converter, prefix) = (reader.cache, reader.converter, events.resource.storageKeyPrefix())
    allowsBookmarks = options.allowsBookmarks
    sendsInitialEventsEnd = options.sendsInitialEvents == true && options.allowsBookmarks
    self.watcher = watcher
    self.events = events
    self.duration = duration
    selection = options.selectsConverted ? options : nil
  }

  /// `run` is never called where the client has left before the response began.
  deinit { cache.stop(watcher, prefix: prefix) }

  /// - Parameter filter: transforms or drops each notice before it is sent. Unlike the watcher's selectors, it may read
  ///   the cache.
  func run(_ writer: ResponseWriter, filter: ((Watcher.Notice) -> Watcher.Notice?)? = nil) async throws {
    let loop = MultiThreadedEventLoopGroup.singleton.any()
    keepTime(until: .now + duration, on: loop, sendsBookmark: duration <= Limits.lastBookmark)
    let patience = cache.revision < watcher.start ? Task { await giveUpWaiting() } : nil
    var following: Task<Void, Never>?
    if let definition { following = Task { [watcher] in await definition.follow(ending: watcher) } }
    defer {
      following?.cancel()
      patience?.cancel()
      watcher.end()
    }
    var isFirst = true
    var gathering = Limits.gathering.lowerBound
    var written = MonotonicTime.now - gathering
    var isLast: Bool = false
    while !isLast, var notices = await watcher.next() {
      // The cache applies changes in order, so no change from after a revocation passes this check.
      if let node, node.revocations.isRevoked(node.user) { return }
      if let end: Revision = definition?.end {
        // Events from before the change still go out, such as the deletions that precede a definition's removal.
        watcher.end()
        if let first: Int = notices.firstIndex(where: { $0.revision >= end }) {
          notices.removeSubrange(first...)
          isLast = true
        }
      }
      if let filter {
        notices = notices.compactMap(filter)
        if notices.isEmpty { continue }
      }
      do throws(StatusError) { notices = try await served(notices) } catch {
        // The client watches again, and gets this error each time until the conversion succeeds.
        return try await writer.write(events.failure(error))
      }
      var bytes: [UInt8] = []
      bytes.reserveCapacity(min(notices.reduce(0) { $0 + $1.estimatedBytes }, 2 * ListStream.Limits.pieceBytes))
      let count: Int = notices.count
      // Each notice is freed before its event waits for the client.
      notices.reverse()
      while !notices.isEmpty {
        append(notices.removeLast(), isFirst: &isFirst, to: &bytes)
        // A large event goes alone, so that its bytes equal those of other watchers.
        let isNextLarge: Bool = notices.last?.estimatedBytes ?? 0 > cache.largeEvents.limits.smallBytes
        if events.areMessages || bytes.count >= ListStream.Limits.pieceBytes || notices.isEmpty || isNextLarge {
          try await cache.largeEvents.send(&bytes, asMessage: events.areMessages, to: writer)
        }
      }
      // A busy watch is written to in batches: each piece costs both sides a wake-up.
      let isBusy = MonotonicTime.now - written < Limits.gathering.lowerBound
      if isBusy { await loop.pause(for: gathering) }
      gathering =
        isBusy && count > 1 ? min(gathering * 2, Limits.gathering.upperBound) : Limits.gathering.lowerBound
      // Measure from the end of the pause, so that events that arrived during it still count as a busy watch.
      written = .now
    }
    // A watch normally ends by closing its stream, without a final event. The client then watches again.
    patience?.cancel()
    guard await patience?.value == true else { return }
    try await writer.write(
      events.failure(
        .resourceVersionTooLarge(
          UInt64(clamping: watcher.start.rawValue), current: UInt64(clamping: cache.revision.rawValue))))
  }

  /// Ends the watch unless its first revision comes in time.
  ///
  /// - Returns: whether it did so.
  private func giveUpWaiting() async -> Bool {
    do { try await Task.pause(for: Limits.futureWait) } catch { return false }
    guard cache.revision < watcher.start else { return false }
    watcher.end()
    return true
  }

  /// Converts the notices' objects to the watched API version, and applies the selectors to the converted objects.
  private func served(_ notices: [Watcher.Notice]) async throws(StatusError) -> [Watcher.Notice] {
    if events.resource.storage.webhook == nil { return notices }
    var served = try await converter.served(notices.flatMap(\.objects), as: events.resource)[...]
    func isSelected(_ object: StoredObject) -> Bool { selection?.matches(object) ?? true }
    return notices.compactMap { notice -> Watcher.Notice? in
      switch notice {
      case .bookmark: return notice
      case .object(let kind, _):
        let object = served.removeFirst()
        return isSelected(object) ? .object(kind, object) : nil
      case .change:
        let (previous, object) = (served.removeFirst(), served.removeFirst())
        if isSelected(object) { return .object(isSelected(previous) ? .modified : .added, object) }
        return isSelected(previous) ? .object(.deleted, StoredObject(previous, revision: object.revision)) : nil
      }
    }
  }

  private func append(_ notice: Watcher.Notice, isFirst: inout Bool, to bytes: inout [UInt8]) {
    switch notice {
    case .object(let kind, let object):
      events.append(kind, object, hasColumns: isFirst, to: &bytes)
      isFirst = false
    case .change(_, let object): append(.object(.modified, object), isFirst: &isFirst, to: &bytes)
    case .bookmark(let revision, let endsInitialEvents):
      if endsInitialEvents && !sendsInitialEventsEnd { return }
      events.appendBookmark(revision, endsInitialEvents: endsInitialEvents, to: &bytes)
    }
  }

  /// Sends bookmarks from time to time, and ends the watch when its time is over.
  ///
  /// The timer is never cancelled: that would search the timers of all connections.
  private func keepTime(until end: MonotonicTime, on loop: any EventLoop, sendsBookmark: Bool) {
    let left = end - .now
    if sendsBookmark, allowsBookmarks { cache.bookmark(watcher) }
    if left <= .zero { return watcher.end() }
    let isLast = left <= Limits.lastBookmark
    let pause = isLast ? left : min(Limits.bookmarkInterval, left - Limits.lastBookmark)
    loop.run(after: pause) { [weak self] in
      self?.keepTime(until: end, on: loop, sendsBookmark: !isLast)
    }
  }
}

extension Watcher.Notice {
  fileprivate var objects: [StoredObject] {
    switch self {
    case .object(_, let object): [object]
    case .change(let previous, let object): [previous, object]
    case .bookmark: []
    }
  }

  fileprivate var revision: Revision {
    switch self {
    case .object(_, let object), .change(_, let object): object.revision
    case .bookmark(let revision, _): revision
    }
  }

  /// The approximate size of the encoded event.
  fileprivate var estimatedBytes: Int {
    if case .object(_, let object) = self { object.packed.count + 32 } else { 128 }
  }
}
