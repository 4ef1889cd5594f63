import KubeAPI
import KubeClient
import Synchronization

/// The kinds whose objects are watched: the built-in ones, and custom ones for as long as they are defined.
final class WatchedKinds: Sendable {
  private struct Custom {
    var informer: Informer
    var task: Task<Void, Never>
  }

  let builtIn: [Informer]
  /// By the definition's name.
  private let custom = Mutex<[String: Custom]>([:])

  init(_ builtIn: [Informer]) { self.builtIn = builtIn }

  var informers: [Informer] { builtIn + custom.withLock { $0.values.map(\.informer) } }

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

  /// Ends what watches custom kinds.
  func stop() {
    let ending = custom.withLock { custom in
      defer { custom = [:] }
      return Array(custom.values)
    }
    for kind in ending { kind.task.cancel() }
  }
}
