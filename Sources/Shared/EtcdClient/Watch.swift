import EtcdTransport
import Primitives
import Synchronization

extension Etcd {
  /// Watches a range of keys. The watch is established when this method returns.
  ///
  ///     for try await event in try await etcd.watch(.prefix("config/")) {
  ///       print(event.kind, event.keyValue.keyString)
  ///     }
  ///
  /// Each change is delivered once and in order. After a connection or member fails, the watch resumes where it left
  /// off. It runs until the loop exits, the task is cancelled or an error such as
  /// ``EtcdClientError/Code/permissionDenied`` occurs.
  ///
  /// The error ``EtcdClientError/Code/compacted`` means that undelivered changes were compacted, because `revision` is
  /// too old or the client was disconnected for too long. To recover, or to start without missing a change, read the
  /// keys and watch from the next revision:
  ///
  ///     let users = try await etcd.get(.prefix("users/"))
  ///     let changes = try await etcd.watch(.prefix("users/"), from: users.revision + 1)
  ///
  /// - Parameters:
  ///   - range: The keys to watch.
  ///   - revision: The first revision to deliver, or `nil` for future changes only.
  ///   - returnsPrevious: Whether events include the previous key-value pair.
  ///   - kinds: The kinds of events to deliver.
  public func watch(
    _ range: KeyRange, from revision: Int64? = nil, returnsPrevious: Bool = false,
    kinds: Set<Event.Kind> = [.put, .delete]
  ) async throws(EtcdClientError) -> Watch {
    var topic = StoreWatchTopic(range.storeRange)
    topic.includesPrevious = returnsPrevious
    topic.leavesOutPuts = !kinds.contains(.put)
    topic.leavesOutDeletions = !kinds.contains(.delete)
    // In etcd's API 0 means now.
    let first = revision.flatMap { $0 > 0 ? Revision($0) : nil }
    var watch = StoreWatch(topic, from: first, client: store)
    do throws(StoreError) { try await watch.start(within: requestTimeout) } catch { throw EtcdClientError(error) }
    return Watch(batches: Watch.Batches(client: self, start: watch))
  }

  /// Watches one key; see ``watch(_:from:returnsPrevious:kinds:)``.
  public func watch(
    _ key: some EtcdBytes, from revision: Int64? = nil, returnsPrevious: Bool = false
  ) async throws(EtcdClientError) -> Watch {
    try await watch(.key(key), from: revision, returnsPrevious: returnsPrevious)
  }

  /// A change to one key.
  public struct Event: Sendable {
    /// A kind of change.
    public enum Kind: Sendable, Hashable {
      /// The key was created or updated.
      case put
      /// The key was deleted, or its lease ended.
      case delete
    }

    /// Whether the change is a put or a delete.
    public var kind: Kind
    /// The key-value pair after the change. For a delete, only the key and mod revision are set.
    public var keyValue: KeyValue
    /// The pair before the change, if it was requested and has not been compacted.
    public var previous: KeyValue?

    /// Whether the change created the key.
    public var isCreation: Bool { kind == .put && keyValue.createRevision == keyValue.modRevision }
  }

  /// A sequence of watch events. Each iteration starts at the watch's first revision.
  ///
  ///     let watch = try await etcd.watch("config/mode")
  ///     for try await event in watch { print(event.keyValue.valueString) }
  public struct Watch: AsyncSequence, Sendable {
    /// The same events in batches, including progress notifications.
    public let batches: Batches

    /// Creates an iterator that starts at the watch's first revision.
    public func makeAsyncIterator() -> Iterator { Iterator(batches: batches.makeAsyncIterator()) }

    /// An iterator over watch events.
    public struct Iterator: AsyncIteratorProtocol {
      fileprivate var batches: Batches.Iterator
      /// Events at hand, last first.
      private var events: [Event] = []

      fileprivate init(batches: Batches.Iterator) { self.batches = batches }

      /// Waits for the next event. Never returns `nil`; cancellation throws.
      public mutating func next(
        isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) -> Event? {
        while events.isEmpty {
          guard let batch = try await batches.next(isolation: actor) else { return nil }
          events = batch.events.reversed()
        }
        return events.popLast()
      }

      /// Waits for the next event. Never returns `nil`; cancellation throws.
      public mutating func next() async throws(EtcdClientError) -> Event? { try await next(isolation: nil) }
    }
  }
}

extension Etcd.Watch {
  /// The events of one or more revisions, or a progress notification.
  public struct Batch: Sendable {
    /// The revision up to which all events have been delivered.
    public var revision: Int64
    /// The events in order. A transaction's events are never split across batches.
    ///
    /// Empty for a progress notification, which an idle watch receives every ten minutes by default.
    public var events: [Etcd.Event]
  }

  /// A sequence of event batches and progress notifications.
  public struct Batches: AsyncSequence, Sendable {
    private let start: Start

    init(client: Etcd, start: StoreWatch) { self.start = Start(client: client, watch: start) }

    /// Creates an iterator that starts at the watch's first revision.
    public func makeAsyncIterator() -> Iterator {
      Iterator(client: start.client, watch: start.takeWatch())
    }

    /// The starting point of a watch. The first iterator takes the open stream, and later iterators open their own.
    private final class Start: Sendable {
      /// Keeps the connection.
      let client: Etcd
      private let watch: Mutex<StoreWatch>

      init(client: Etcd, watch: StoreWatch) {
        self.client = client
        self.watch = Mutex(watch)
      }

      func takeWatch() -> StoreWatch {
        watch.withLock { watch in
          defer { watch = watch.restarted() }
          return watch
        }
      }
    }

    /// An iterator over event batches.
    public struct Iterator: AsyncIteratorProtocol {
      fileprivate let client: Etcd
      fileprivate var watch: StoreWatch

      /// Waits for the next batch. Never returns `nil`; cancellation throws.
      public mutating func next(
        isolation actor: isolated (any Actor)?
      ) async throws(EtcdClientError) -> Batch? {
        do throws(StoreError) {
          switch try await watch.next() {
          case .progress(let revision): return Batch(revision: revision.rawValue, events: [])
          case .changes(let changes):
            return Batch(
              revision: changes.last?.record.modRevision.rawValue ?? 0, events: changes.map { Etcd.Event($0) })
          }
        } catch {
          throw EtcdClientError(error)
        }
      }

      /// Waits for the next batch. Never returns `nil`; cancellation throws.
      public mutating func next() async throws(EtcdClientError) -> Batch? { try await next(isolation: nil) }
    }
  }
}

extension Etcd.Event {
  init(_ change: StoreChange) {
    kind = change.kind == .put ? .put : .delete
    keyValue = Etcd.KeyValue(change.record)
    previous = change.previous.map { Etcd.KeyValue($0) }
  }
}
