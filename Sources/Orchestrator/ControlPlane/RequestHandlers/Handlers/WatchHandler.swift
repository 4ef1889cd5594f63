import EtcdTransport
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeSchema
import Primitives

/// The verb watch.
struct WatchHandler: Sendable {
  enum Limits {
    /// A watch without a timeout of its own lasts this long, and up to twice as long.
    static let watchSeconds: Int64 = 1_800
  }

  let reader: ObjectReader
  let environment: ServerEnvironment

  /// Streams the changes of a resource, in the form that `WatchEvents` gives them.
  ///
  /// The starting revision is chosen as for lists. Without a revision, and for revision 0, the existing objects are
  /// sent first as ADDED events (kubectl relies on that for `get pod NAME -w`).
  func watch(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let options = try ListOptions(call.request.target, resource: call.resource, isWatch: true)
    let mayCompress: Bool =
      options.sendsInitialEvents == true && options.allowsBookmarks
      && reader.scheme().version.has(.watchListCompression)
    let events = try WatchEvents(call, mayCompress: mayCompress, now: environment.now)
    if options.continuation != nil {
      throw .badRequest("continue is forbidden for watch")
    }
    if reader.cache.isCutOff { throw .serviceUnavailable("the store can't be reached") }
    let start: WatchCache.WatchStart
    switch (options.revision, options.sendsInitialEvents) {
    case (nil, let sendsInitial):
      let revision = try await storing { () throws(StoreError) in try await reader.revisions.read() }
      // Writes to keys that the cache doesn't watch may have raised the revision. The wait then times out, but the
      // cache is up to date.
      _ = await reader.cache.wait(for: revision, atMost: WatchCache.Limits.consistencyWait)
      if !reader.cache.isReady { try await reader.waitForCache(.zero) }
      if sendsInitial == true {
        try await reader.waitForObjects(of: call.resource, namespace: call.namespace, at: revision)
      }
      start = sendsInitial == false ? .after(reader.cache.revision) : .now
    case (let revision?, let sendsInitial):
      // Only a client that wants initial events needs the revision now. Other watches wait for it in their stream.
      try await reader.waitForCache(sendsInitial == true ? revision : .zero)
      start = sendsInitial == true ? .now : .after(revision == .zero ? reader.cache.revision : revision)
    }
    let prefix = call.resource.storageKeyPrefix()
    let namespace = call.namespace
    let stored = options.beforeConversion
    let filter: NodeReadFilter? = NodeReadFilter(call)
    let definition: DefinitionWatch? = DefinitionWatch(of: call.resource, in: reader.cache)
    if let definition {
      switch start {
      case .after(let revision):
        if definition.hasChanged(since: revision) { return expired(options, events) }
      case .now:
        let objects: ArraySlice<StoredObject> =
          reader.cache.list(prefix: prefix, namespace: namespace.isEmpty ? nil : namespace).objects
        try await reader.checkStranded(objects.lazy.filter(stored.matches), call)
      }
    }
    let watcher = reader.cache.watch(
      prefix: prefix,
      bucket: options.bucket(namespace: namespace, isNamespaced: call.resource.isNamespaced),
      from: start, keepsPrevious: options.selectsConverted
    ) { object in
      (namespace.isEmpty || object.namespace == namespace) && stored.matches(object)
        && filter?.includes(object) != false
    }
    guard let watcher else { return expired(options, events) }
    let duration = options.timeout ?? Self.defaultDuration()
    let stream = WatchStream(
      watcher, of: reader, for: call.user, events: events, options, duration: duration, definition: definition)
    // Check after the watcher is registered: an object that becomes undecryptable later then ends the watch.
    try reader.cache.checkDecrypted(
      prefix: prefix, namespace: namespace, name: options.fields.exactValue(of: "metadata.name"))
    return events.response(lasting: duration) { writer in
      guard let filter else { return try await stream.run(writer) }
      try await stream.run(writer) { filter.shown($0) }
    }
  }

  /// Sends the error as an event on an open stream: some clients look for it only there.
  private func expired(_ options: ListOptions, _ events: WatchEvents) -> HTTPResponse {
    events.response(lasting: .zero) { writer in
      let error = StatusError.expired(
        "too old resource version: \(options.revision?.rawValue ?? 0) (\(reader.cache.revision))")
      try await writer.write(events.failure(error))
    }
  }

  private static func defaultDuration() -> Duration {
    // Add jitter, so that watches that start together don't all reconnect together.
    .seconds(Limits.watchSeconds + Int64.random(in: 0...Limits.watchSeconds, using: &HostRandom.source))
  }
}
