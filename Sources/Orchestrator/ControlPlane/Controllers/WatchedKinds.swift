import KubeAPI
import KubeClient
import Synchronization

/// The kinds whose objects are watched: the built-in ones, and custom and aggregated ones while they are defined.
final class WatchedKinds: Sendable {
  private struct Custom {
    var informer: Informer
    var task: Task<Void, Never>
  }

  let builtIn: [Informer]
  /// By the definition's name.
  private let custom = Mutex<[String: Custom]>([:])
  private let aggregated: Mutex<[ResourceType: Custom]> = Mutex([:])

  init(_ builtIn: [Informer]) { self.builtIn = builtIn }

  /// The kinds that the cluster's own store holds.
  var stored: [Informer] { builtIn + custom.withLock { $0.values.map(\.informer) } }
  var ofAggregatedServers: [Informer] { aggregated.withLock { $0.values.map(\.informer) } }
  var informers: [Informer] { stored + ofAggregatedServers }

  /// Takes up a kind that is defined now, drops one that isn't any more.
  ///
  /// - Parameter make: an informer for a type, ready to run.
  func follow(_ change: Informer.Change, _ make: (ResourceType) -> Informer) {
    let definition = CustomResourceDefinitionView(change.object)
    let type = ResourceType(definition)
    // Where another kind has its names, there is nothing to watch.
    var isGone = !definition.isEstablished
    if case .deleted = change { isGone = true }
    let known = custom.withLock { $0[definition.name] }
    if !isGone, known?.informer.type == type { return }
    known?.task.cancel()
    guard !isGone else {
      custom.withLock { $0[definition.name] = nil }
      return
    }
    let informer = make(type)
    let task = Task { await informer.run() }
    custom.withLock { $0[definition.name] = Custom(informer: informer, task: task) }
  }

  /// A loop that repeats discovery when an APIService changes, and at intervals, since a server can gain kinds.
  func followAggregatedServers(
    every interval: Duration, _ context: ControllerContext, _ make: @escaping @Sendable (ResourceType) -> Informer
  ) -> Reconciler<String> {
    let queue: WorkQueue<String> = WorkQueue()
    let services: Informer? = builtIn.first { $0.type == AggregatedKinds.apiServices }
    services?.addHandler { _ in queue.add("all") }
    return Reconciler(name: "garbage-discovery", queue: queue, workers: 1, log: context.log) { [self] key in
      queue.add(key, after: interval)
      let verbs: Set<String> = ["list", "watch", "delete"]
      follow(try await AggregatedKinds(verbs: verbs, services: services?.list(), context.ownClient), make)
    }
  }

  /// Watches the kinds that discovery has found. The kinds of a server that is down stay as they are.
  private func follow(_ found: AggregatedKinds, _ make: (ResourceType) -> Informer) {
    for (type, known) in aggregated.withLock({ $0 })
    where !found.types.contains(type) && found.failures[type.kind.groupVersion] == nil {
      known.task.cancel()
      aggregated.withLock { $0[type] = nil }
    }
    for type in found.types where aggregated.withLock({ $0[type] == nil }) {
      let informer: Informer = make(type)
      aggregated.withLock { $0[type] = Custom(informer: informer, task: Task { await informer.run() }) }
    }
  }

  /// Ends the watches of custom and aggregated kinds.
  func stop() {
    for kind in aggregated.withLock({ $0.values }) { kind.task.cancel() }
    let ending = custom.withLock { custom in
      defer { custom = [:] }
      return Array(custom.values)
    }
    for kind in ending { kind.task.cancel() }
  }
}
