import KubeClient
import Synchronization

/// One informer for all of a node's pods, which runs only while something follows it.
final class SharedWatch: Sendable {
  private struct Follower {
    let changed: @Sendable () -> Void
  }

  private struct State {
    var running: (informer: Informer, task: Task<Void, Never>)?
    var followers: [String: Follower] = [:]
  }

  private let makeInformer: @Sendable () -> Informer
  private let state: Mutex<State> = Mutex(State())

  init(_ makeInformer: @escaping @Sendable () -> Informer) { self.makeInformer = makeInformer }

  /// Calls `changed` after each list and each change, until ``leave(_:)``.
  ///
  /// - Parameter name: identifies the follower. A second call with the same name replaces the first.
  func follow(_ name: String, changed: @escaping @Sendable () -> Void) -> Informer {
    state.withLock { state in
      state.followers[name] = Follower(changed: changed)
      if let informer: Informer = state.running?.informer { return informer }
      let informer: Informer = makeInformer()
      informer.addHandler { _ in self.notify() }
      state.running = (informer, Task { await informer.run(listed: self.notify) })
      return informer
    }
  }

  func leave(_ name: String) {
    let ended: Task<Void, Never>? = state.withLock { state in
      state.followers[name] = nil
      return state.followers.isEmpty ? state.running.take()?.task : nil
    }
    ended?.cancel()
  }

  private func notify() {
    for follower in state.withLock({ Array($0.followers.values) }) { follower.changed() }
  }
}
