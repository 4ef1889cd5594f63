import KubeAPI
import Primitives

/// What the cache holds of one resource: its objects, its last events, and who waits for the next ones.
struct CachedResource {
  /// In the order of their keys.
  private(set) var objects: [StoredObject] = []
  /// Those with a `spec.nodeName`, in the same order: every kubelet lists its own pods.
  private var objectsByNode: [String: [StoredObject]] = [:]
  /// In the order of their revisions.
  private(set) var events: [WatchCache.Event] = []
  /// The memory of those events' objects.
  private(set) var eventBytes = 0
  /// Watches must begin at or after this revision.
  var oldest: Revision
  var buckets: [WatchCache.Bucket: [UInt64: Watcher]] = [:]

  init(oldest: Revision) { self.oldest = oldest }

  var watchers: [Watcher] { buckets.values.flatMap(\.values) }

  /// The objects of one node, or all.
  func objects(on node: String?) -> [StoredObject] { node.map { objectsByNode[$0] ?? [] } ?? objects }

  /// Adds an object whose key follows all others.
  mutating func append(_ object: StoredObject) {
    objects.append(object)
    if let node = object.nodeName { objectsByNode[node, default: []].append(object) }
  }

  /// Replaces each object by one with the same key.
  mutating func replaceObjects(_ replacement: (StoredObject) -> StoredObject) {
    let old = objects
    (objects, objectsByNode) = ([], [:])
    for object in old { append(replacement(object)) }
  }

  /// Puts an object at its key, or removes the key for nil.
  ///
  /// - Returns: what was there.
  private mutating func replace(_ key: String, by object: StoredObject?) -> StoredObject? {
    let previous = objects.replace(key, by: object)
    let node = object?.nodeName
    if let former = previous?.nodeName, former != node {
      objectsByNode[former]?.replace(key, by: nil)
      if objectsByNode[former]?.isEmpty == true { objectsByNode[former] = nil }
    }
    if let node { objectsByNode[node, default: []].replace(key, by: object) }
    return previous
  }

  /// Takes an object out without an event, or notes that one is back: what happened to it can't be told, so all
  /// watchers have to list again.
  mutating func interrupt(key: String, revision: Revision, ended: inout [Watcher]) {
    _ = replace(key, by: nil)
    ended += watchers
    (buckets, events, eventBytes, oldest) = ([:], [], 0, revision)
  }

  private mutating func record(_ event: WatchCache.Event, ended: inout [Watcher]) {
    events.append(event)
    eventBytes += event.heldBytes
    let bounds = WatchCache.Limits.eventsPerResource
    guard events.count > 2 * bounds.lowerBound,
      events.count > bounds.upperBound || eventBytes > WatchCache.Limits.eventBytes
    else { return }
    dropOlderEvents(ended: &ended)
  }

  /// Drops half of the events at once, which is cheap on average, and the queues of watchers that still hold any of them.
  mutating func dropOlderEvents(ended: inout [Watcher]) { dropEvents(events.count / 2, ended: &ended) }

  mutating func expireEvents(upTo revision: Revision, ended: inout [Watcher]) {
    dropEvents(events.count - max(events.suffix(after: revision).count, WatchCache.Limits.lastingEvents), ended: &ended)
  }

  private mutating func dropEvents(_ count: Int, ended: inout [Watcher]) {
    if count <= 0 { return }
    oldest = events[count - 1].revision
    eventBytes -= events[..<count].reduce(0) { $0 + $1.heldBytes }
    events.removeFirst(count)
    ended += watchers.filter { [oldest] in $0.dropQueue(ifOlderThan: oldest) }
  }

  /// Takes in a change: nil for `object` is a deletion.
  ///
  /// O(log n) and a move of what lies behind; then one look-up for each place where a watcher may wait.
  ///
  /// - Parameters:
  ///   - last: for a deletion by this server, the object that its response had.
  ///   - ended: gets the watchers that are too far behind.
  /// - Returns: the bytes that the new event holds.
  mutating func apply(
    key: String, object: StoredObject?, last: StoredObject? = nil, revision: Revision, now: () -> Timestamp,
    ended: inout [Watcher]
  ) -> Int {
    let previous = replace(key, by: object)
    guard let told = object ?? previous?.removed(at: revision, as: last, now: now) else { return 0 }
    // No write begins with that version any more, and its value is still in the processor's cache.
    previous?.forgetValue()
    let event = WatchCache.Event(revision: revision, object: told, previous: previous, isDeletion: object == nil)
    record(event, ended: &ended)
    var places: [WatchCache.Bucket] = [
      .everything, .namespace(event.object.namespace),
      .name(namespace: event.object.namespace, name: event.object.name),
    ]
    let node = told.nodeName
    if let node { places.append(.node(node)) }
    if let former = previous?.nodeName, former != node { places.append(.node(former)) }
    for bucket in places {
      for (_, watcher) in buckets[bucket] ?? [:] where !watcher.offer(event) { ended.append(watcher) }
    }
    return event.heldBytes
  }
}

extension WatchCache.State {
  /// Brings the events of all resources within `Limits.totalEventBytes`, at the cost of the resource that has most.
  mutating func limitEvents(ended: inout [Watcher]) {
    while eventBytes > WatchCache.Limits.totalEventBytes {
      eventBytes = resources.values.reduce(0) { $0 + $1.eventBytes }
      guard eventBytes > WatchCache.Limits.totalEventBytes,
        let prefix = resources.filter({ $1.events.count > 1 }).max(by: { $0.value.eventBytes < $1.value.eventBytes })?
          .key
      else { return }
      resources[prefix]?.dropOlderEvents(ended: &ended)
    }
  }
}

extension [StoredObject] {
  /// Where `key` is, or would be. O(log n).
  func position(of key: String) -> (index: Int, isFound: Bool) {
    var key = key
    return key.withUTF8 { key in
      let index = partitioningIndex { $0.key.byteOrder(to: key) >= 0 }
      return (index, index < count && self[index].key.byteOrder(to: key) == 0)
    }
  }

  /// Puts an object at its key's place, or removes the key for nil.
  ///
  /// - Returns: what was there.
  @discardableResult
  fileprivate mutating func replace(_ key: String, by object: StoredObject?) -> StoredObject? {
    let (index, isFound) = position(of: key)
    guard let object else { return isFound ? remove(at: index) : nil }
    let previous = isFound ? self[index] : nil
    if isFound { self[index] = object } else { insert(object, at: index) }
    return previous
  }
}

extension [WatchCache.Event] {
  /// The events behind a revision. O(log n).
  func suffix(after revision: Revision) -> ArraySlice<WatchCache.Event> {
    self[partitioningIndex { $0.revision > revision }...]
  }
}
