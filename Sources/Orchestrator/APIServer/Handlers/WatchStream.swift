import HTTPServer
import KubeAPI
import Primitives

/// One client's watch, from the queue to the response.
struct WatchStream: Sendable {
  enum Limits {
    /// How long a busy watch gathers events for one write. A quiet watch sends its event at once.
    static let gathering: Duration = .milliseconds(4)
    /// How often a watch that allows it gets a bookmark.
    static let bookmarkInterval: Duration = .seconds(60)
  }

  let cache: WatchCache
  let converter: ObjectConverter
  let watcher: Watcher
  let prefix: String
  let resource: ResourceDefinition
  let answers: Answers
  let sendsInitialEventsEnd: Bool
  let allowsBookmarks: Bool
  let duration: Duration

  func run(_ writer: ResponseWriter) async throws {
    let timers = startTimers()
    defer {
      timers.cancel()
      cache.stop(watcher, prefix: prefix)
    }
    var isFirst = true
    var written = ContinuousClock.now - Limits.gathering
    while var notices = await watcher.next() {
      do throws(StatusError) { notices = try await served(notices) } catch {
        // The client watches again, and is told so again until there is an answer.
        return try await writer.write(Self.frame("ERROR", error.value.json))
      }
      var bytes: [UInt8] = []
      for notice in notices {
        append(notice, isFirst: &isFirst, to: &bytes)
      }
      try await writer.write(bytes)
      // A busy watch is written to in batches: each piece costs both sides a wake-up.
      if ContinuousClock.now - written < Limits.gathering {
        try await Task.sleep(for: Limits.gathering)
      }
      // Counted from the end of the pause: what has come in it doesn't follow a quiet time.
      written = .now
    }
    // The end of a watch is the end of its stream, without a word: the client watches again.
  }

  /// The same with objects in the version that is watched.
  private func served(_ notices: [Watcher.Notice]) async throws(StatusError) -> [Watcher.Notice] {
    if resource.storage.webhook == nil { return notices }
    let objects = notices.compactMap { notice in
      if case .object(_, let object) = notice { object } else { nil }
    }
    var served = try await converter.served(objects, as: resource)[...]
    return notices.map { notice in
      guard case .object(let kind, _) = notice, let object = served.popFirst() else {
        return notice
      }
      return .object(kind, object)
    }
  }

  private func append(_ notice: Watcher.Notice, isFirst: inout Bool, to bytes: inout [UInt8]) {
    switch notice {
    case .object(let kind, let object):
      Self.append(
        kind.rawValue, answers.eventObject(object, of: resource, hasColumns: isFirst), to: &bytes)
      isFirst = false
    case .bookmark(let revision, let endsInitialEvents):
      if endsInitialEvents && !sendsInitialEventsEnd { return }
      Self.append(
        "BOOKMARK", bookmark(revision, endsInitialEvents: endsInitialEvents).json, to: &bytes)
    }
  }

  private func bookmark(_ revision: Revision, endsInitialEvents: Bool) -> Value {
    var object: Value = [
      "kind": Value(resource.kind.kind), "apiVersion": Value(resource.kind.apiVersion),
      "metadata": ["resourceVersion": Value(String(revision.rawValue))],
    ]
    if endsInitialEvents {
      object["metadata"]["annotations"] = ["k8s.io/initial-events-end": "true"]
    }
    switch answers.format.form {
    case .object: return object
    case .partialMetadata: return object.partialMetadata
    case .table(let version):
      return [
        "kind": "Table", "apiVersion": Value("meta.k8s.io/\(version)"),
        "metadata": object["metadata"], "columnDefinitions": nil, "rows": [],
      ]
    }
  }

  /// Sends bookmarks from time to time, and ends the watch when its time is over.
  private func startTimers() -> Task<Void, Never> {
    Task {
      let end = ContinuousClock.now + duration
      while true {
        let left = end - ContinuousClock.now
        // The last bookmark comes shortly before the end, so that the next watch begins there.
        let lead: Duration = .seconds(2)
        let pause = min(Limits.bookmarkInterval, max(left - lead, .zero))
        if left <= lead {
          if allowsBookmarks { cache.bookmark(watcher) }
          try? await Task.sleep(for: max(left, .zero))
          watcher.end()
          return
        }
        do { try await Task.sleep(for: pause) } catch { return }
        if allowsBookmarks, end - ContinuousClock.now > lead { cache.bookmark(watcher) }
      }
    }
  }

  static func frame(_ type: String, _ object: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(object.count + 40)
    append(type, object, to: &bytes)
    return bytes
  }

  private static func append(_ type: String, _ object: [UInt8], to bytes: inout [UInt8]) {
    bytes.append(contentsOf: "{\"type\":\"\(type)\",\"object\":".utf8)
    bytes.append(contentsOf: object)
    bytes.append(contentsOf: "}\n".utf8)
  }
}
