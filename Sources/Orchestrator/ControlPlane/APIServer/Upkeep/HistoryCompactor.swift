import EtcdTransport
import HostEnvironment
import Logging
import Primitives
import RequestHandlers

/// Lets the store forget what was more than an interval ago: nobody else does, and history would grow without end.
///
/// All API servers of a store do this, and one of them compacts. They agree by a key of the store, as Kubernetes' own
/// API servers do: whoever finds it as he left it, or saw it last, writes it and compacts to the revision that the
/// store had at that time. Whoever finds it changed knows that another has compacted, and looks again an interval
/// later.
///
///     one      writes k, notes 40 ── k as it was: compacts to 40, notes 90 ── compacts to 90 ── fails
///     another     k is there, notes 43 ── k changed: notes 95 ──────────────── k changed: notes 131 ── compacts to 131
struct HistoryCompactor: Sendable {
  /// Kubernetes' name, so that its API servers may run on the same store. Its value is the revision compacted to.
  static let key = Array("compact_rev_key".utf8)

  let store: any ObjectStore
  /// The key's last known change; zero: it didn't exist.
  private(set) var lastTurn = Revision.zero
  /// Where the store was then; zero before the first look.
  private(set) var past = Revision.zero

  init(store: any ObjectStore) { self.store = store }

  /// Compacts a cache's store every interval, until cancelled.
  static func run(_ cache: WatchCache, every interval: Duration, logger: Logger) async {
    var compactor = HistoryCompactor(store: cache.store)
    while true {
      do { try await Task.pause(for: interval) } catch { return }
      do throws(StoreError) {
        if let revision = try await compactor.takeTurn() {
          logger.debug("compacted the store", metadata: ["revision": "\(revision)"])
        }
        await cache.pass(compactor.lastTurn)
      } catch {
        // The history stays an interval longer.
        if !Task.isCancelled {
          logger.warning("the store can't be compacted", metadata: ["error": "\(error)"])
        }
      }
    }
  }

  /// Compacts to where the store was at the last call, unless another server has compacted since.
  ///
  /// - Returns: the revision compacted to; nil where nothing was to be done.
  mutating func takeTurn() async throws(StoreError) -> Revision? {
    let due = past
    let swap = StoreSwap(
      key: Self.key, expected: lastTurn,
      change: .put(value: Array(String(due.rawValue).utf8), lease: .none))
    switch try await store.swap(swap) {
    case .done(let revision):
      (lastTurn, past) = (revision, revision)
    case .conflict(let current):
      past = try await store.currentRevision()
      lastTurn = current?.modRevision ?? .zero
      return nil
    case .taken: return nil
    }
    guard due > .zero else { return nil }
    do throws(StoreError) { try await store.compact(to: due) } catch {
      // The store's own setting, or an operator, was there first.
      guard error.code == .compacted else { throw error }
      return nil
    }
    return due
  }
}
