import KubeClient
import Primitives
import Synchronization

/// One informer for each kind that a controller asks for, as client-go's shared informer factory.
///
/// Controllers request their informers during initialization. Then `start` fixes the set, and the controllers run once
/// every cache is filled. A first request after that is a bug, and stops the process: its cache would be empty, and a
/// controller would take that for a cluster without such objects.
final class SharedInformers: Sendable {
  private struct State {
    var informers: [ResourceType: Informer] = [:]
    var isStarted = false
  }

  private let make: @Sendable (ResourceType) -> Informer
  private let state = Mutex(State())

  /// - Parameter make: an informer for a kind, not yet running.
  init(make: @escaping @Sendable (ResourceType) -> Informer) { self.make = make }

  /// The informer of a kind. The first request makes it.
  func informer(_ type: ResourceType) -> Informer {
    state.withLock { state in
      if let known = state.informers[type] { return known }
      invariant(!state.isStarted, "no controller asked for \(type.plural) before the informers started")
      let informer = make(type)
      state.informers[type] = informer
      return informer
    }
  }

  /// All informers requested so far, in no particular order.
  var all: [Informer] { state.withLock { Array($0.informers.values) } }

  /// Runs each informer as a task of `group`, and returns when all caches are filled or the task is cancelled.
  func start(in group: inout TaskGroup<Void>) async {
    state.withLock { $0.isStarted = true }
    let informers = all
    await group.startGradually(informers) { await $0.run(answered: $1) }
    for informer in informers { await informer.waitUntilSynced() }
  }
}
