import EtcdTransport
import HostEnvironment
import KubeAPI
import KubeSchema
import Logging
import Primitives
import Synchronization

/// How the cache is filled, and follows the store.
extension WatchCache {
  /// Fills the cache and follows the store until cancelled.
  package func run() async {
    while !Task.isCancelled {
      let task = Task { await follow() }
      following.withLock { $0 = task }
      await withTaskCancellationHandler {
        await task.value
      } onCancel: {
        task.cancel()
      }
    }
    stopWatching()
  }

  /// Reads everything anew. Watchers have to list again.
  package func refill() { following.withLock { $0 }?.cancel() }

  private func follow() async {
    while !Task.isCancelled {
      do {
        let revision = try await fill()
        let expiry: Task<Void, Never> = Task { await expireEvents() }
        defer { expiry.cancel() }
        try await withTaskExecutorPreference(executor) {
          try await store.watch(.prefix(Array(root.utf8)), from: revision.next) { update in
            switch update {
            case .changes(let changes): apply(changes)
            case .progress(let revision): advance(to: revision)
            }
          }
        }
      } catch is CancellationError {
        break
      } catch {
        if Task.isCancelled { break }
        // Compacted while we were away, or the store is unreachable: what we have may lie behind, so
        // watchers must list again once it is filled anew.
        logger.warning("watching the store failed", metadata: ["error": "\(error)"])
        try? await Task.pause(for: .milliseconds(200))
      }
    }
  }

  /// Reads everything at one revision, page by page.
  private func fill() async throws(StoreError) -> Revision {
    var query = StoreQuery(.prefix(Array(root.utf8)), limit: Limits.pageSize)
    var resources: [String: CachedResource] = [:]
    var undecryptable: [String: [String: String]] = [:]
    var malformed: [String: [String: String]] = [:]
    let layout = layout()
    var revision = Revision.zero
    // Oldest page first.
    var parsing: [Task<[(prefix: String, key: String, object: StoredObject?)], Never>] = []
    func takePage() async {
      for (prefix, key, object) in await parsing.removeFirst().value {
        guard let object else {
          malformed[prefix, default: [:]][key] = Self.malformation(at: key)
          continue
        }
        resources[prefix, default: CachedResource(oldest: revision)].append(object)
      }
    }
    while true {
      let page = try await store.read(query)
      if query.revision == nil {
        revision = page.revision
        query.revision = revision
      }
      var readable: [(record: StoreRecord, key: String, prefix: String)] = []
      for record in page.records {
        guard let key = String(validating: record.key, as: UTF8.self), let prefix = layout.prefix(of: key) else {
          continue
        }
        if let failure = record.decryptionFailure {
          undecryptable[prefix, default: [:]][key] = failure
        } else {
          readable.append((record, key, prefix))
        }
      }
      parsing.append(
        Task { [readable] in
          let subtrees = SubtreeCache()
          return readable.map { record, key, prefix in (prefix, key, makeObject(record, key, prefix, subtrees)) }
        })
      if parsing.count == Limits.parsedPages { await takePage() }
      guard page.hasMore, let last = page.records.last else { break }
      query.range.first = last.key + [0]
    }
    while !parsing.isEmpty { await takePage() }
    for prefix in layout.prefixes {
      resources[prefix, default: CachedResource(oldest: revision)].oldest = revision
    }
    for failures in undecryptable.values {
      logger.error(
        "{error}",
        metadata: [
          "msg": "cannot read stored objects", "error": "\(failures.values.min() ?? "")",
          "objects": "\(failures.count)",
        ])
    }
    // The store's order is the order of bytes, and so is the arrays'.
    written.withLock { $0 = [:] }
    let (watchers, waiters) = state.withLock { state in
      let watchers = state.resources.values.flatMap(\.watchers)
      state.resources = resources
      state.undecryptable = undecryptable
      state.malformed = malformed
      state.isReady = true
      state.revision = revision
      state.beginning = revision
      for change in state.followed.values { change.note(revision) }
      return (watchers, Self.takeWaiters(&state))
    }
    for watcher in watchers { watcher.end() }
    for waiter in waiters { waiter.resume(returning: true) }
    return revision
  }

  private func makeObject(
    _ record: StoreRecord, _ key: String, _ prefix: String, _ subtrees: SubtreeCache
  ) -> StoredObject? {
    if let failure = record.decryptionFailure {
      logger.error("{error}", metadata: ["msg": "cannot read a stored object", "error": "\(failure)"])
      return nil
    }
    let view = StoreRecordView(value: record.value, revision: record.modRevision)
    let fields = { (value: Value) in self.fieldIndex(prefix, value) }
    if let write = expected.withLock({ $0[key] }), write.json.hasSameBytes(as: record.value),
      let object = StoredObject(key: key, record: view, value: write.value, packer: packer, fields: fields)
    {
      recentValues.keep(write.value, of: object)
      expected.withLock { $0[key]?.object = object }
      return object
    }
    let value = record.value.withUnsafeBytes {
      try? prefix == "/registry/pods/" ? subtrees.parse($0, withoutManagers: nil) : Value(json: $0)
    }
    guard let value, let object = StoredObject(key: key, record: view, value: value, packer: packer, fields: fields)
    else {
      logger.warning("a stored object can't be read and is left out", metadata: ["key": "\(key)"])
      return nil
    }
    return object
  }

  // MARK: What was written here

  /// Notes what this server is about to write, until `conclude`.
  func expect(_ value: Value, as json: [UInt8], at key: String) {
    expected.withLock { $0[key] = ExpectedWrite(value: value, json: json) }
  }

  /// The object that the watch has made of an expected write, if it has told of it already.
  func told(of key: String, at revision: Revision) -> StoredObject? {
    expected.withLock { $0[key]?.object }.flatMap { $0.revision == revision ? $0 : nil }
  }

  /// The write has its answer. Should another one of the same key be under way, its event is read like any other.
  func conclude(_ key: String) {
    expected.withLock { _ = $0.removeValue(forKey: key) }
  }

  /// Notes an object that this server has just written or removed, so that the watch's event can reuse it.
  func anticipate(_ object: StoredObject) {
    written.withLock { written in
      // A store whose watch lies this far behind is told of every object by the watch alone.
      if written.count >= Limits.writtenObjects { written = [:] }
      if let known = written[ExactString(object.key)], known.revision > object.revision { return }
      written[ExactString(object.key)] = object
    }
  }

  /// An object of the cache, or what this server has made of it since.
  func newest(_ object: StoredObject) -> StoredObject {
    let written = written.withLock { $0[ExactString(object.key)] }
    return written.map { $0.revision > object.revision ? $0 : object } ?? object
  }

  /// The object that was written here at this revision.
  private func takeWritten(_ key: String, _ revision: Revision) -> StoredObject? {
    written.withLock { written in
      guard let object = written[ExactString(key)], object.revision <= revision else { return nil }
      written[ExactString(key)] = nil
      return object.revision == revision ? object : nil
    }
  }

  // MARK: Following

  private func apply(_ changes: [StoreChange]) {
    let layout = layout()
    // Parsing happens before the lock is taken.
    var prepared: [(change: StoreChange, key: String, prefix: String, object: StoredObject?, last: StoredObject?)] = []
    prepared.reserveCapacity(changes.count)
    for change in changes {
      guard let key = String(validating: change.record.key, as: UTF8.self),
        let prefix = layout.prefix(of: key)
      else { continue }
      let written = takeWritten(key, change.record.modRevision)
      let object =
        change.kind == .put ? written ?? makeObject(change.record, key, prefix, subtrees) : nil
      prepared.append((change, key, prefix, object, change.kind == .put ? nil : written))
    }
    var ended: [Watcher] = []
    // Only a batch with an unreadable record asks for the version.
    let reportsMalformed: Bool =
      prepared.contains { $0.change.kind == .put && $0.object == nil } && self.reportsMalformed
    let waiters = state.withLock { state in
      let beginning = state.beginning
      for (change, key, prefix, object, last) in prepared {
        let revision = change.record.modRevision
        guard revision > state.revision else { continue }
        let failure = object == nil ? change.record.decryptionFailure : nil
        if failure != nil || state.undecryptable[prefix]?[key] != nil {
          state.undecryptable[prefix, default: [:]][key] = failure
          if state.undecryptable[prefix]?.isEmpty == true { state.undecryptable[prefix] = nil }
          state.resources[prefix, default: CachedResource(oldest: beginning)]
            .interrupt(key: key, revision: revision, ended: &ended)
        }
        let isMalformed: Bool = change.kind == .put && object == nil && failure == nil
        if isMalformed || state.malformed[prefix]?[key] != nil {
          state.malformed[prefix, default: [:]][key] = isMalformed ? Self.malformation(at: key) : nil
          if state.malformed[prefix]?.isEmpty == true { state.malformed[prefix] = nil }
          // Watchers would take the record for a deletion.
          if isMalformed, reportsMalformed {
            state.resources[prefix, default: CachedResource(oldest: beginning)]
              .interrupt(key: key, revision: revision, ended: &ended)
          }
        }
        let bytes: Int = state.resources[prefix, default: CachedResource(oldest: beginning)].apply(
          key: key, object: object, last: last, revision: revision, now: now, ended: &ended)
        state.eventBytes += bytes
        state.limitEvents(ended: &ended)
        state.followed[prefix]?.note(state.lastChange(below: prefix))
      }
      if let last = changes.last, last.record.modRevision > state.revision {
        state.revision = last.record.modRevision
      }
      return Self.takeWaiters(&state)
    }
    for watcher in ended { watcher.end() }
    for waiter in waiters { waiter.resume(returning: true) }
  }

  private func advance(to revision: Revision) {
    let waiters = state.withLock { state in
      if revision > state.revision { state.revision = revision }
      return Self.takeWaiters(&state)
    }
    for waiter in waiters { waiter.resume(returning: true) }
  }

  /// Takes note of a revision that changed a key outside the cache, of which the watch says nothing: without this,
  /// lists would wait for it until the next change.
  package func pass(_ revision: Revision) async {
    let previous = Revision(max(revision.rawValue, 1) - 1)
    guard await wait(for: previous, atMost: Limits.consistencyWait) else { return }
    let waiters = state.withLock { state in
      if state.revision == previous { state.revision = revision }
      return Self.takeWaiters(&state)
    }
    for waiter in waiters { waiter.resume(returning: true) }
  }

  static func takeWaiters(_ state: inout State) -> [CheckedContinuation<Bool, Never>] {
    let revision = state.revision
    let due = state.waiters.filter { $0.revision <= revision }
    if !due.isEmpty { state.waiters.removeAll { $0.revision <= revision } }
    return due.map(\.continuation)
  }

  /// Notes whether the store answers. Without it, watches end: they would be silent while the cluster goes on, and
  /// their clients may know a server that has its store.
  package func noteStore(isCutOff: Bool) {
    let watchers = state.withLock { state -> [Watcher] in
      state.isCutOff = isCutOff
      return isCutOff ? state.resources.values.flatMap(\.watchers) : []
    }
    for watcher in watchers { watcher.end() }
  }

  var isCutOff: Bool { state.withLock { $0.isCutOff } }

  /// Ends all watches, and takes no new ones: the server stops.
  package func stopWatching() {
    let watchers = state.withLock { state in
      let watchers = state.resources.values.flatMap(\.watchers)
      for key in state.resources.keys { state.resources[key]?.buckets = [:] }
      state.isReady = false
      return watchers
    }
    for watcher in watchers { watcher.end() }
  }
}
