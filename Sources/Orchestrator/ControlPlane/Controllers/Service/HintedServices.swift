import KubeAPI
import KubeClient
import Synchronization

/// The Services that ask for ``ZoneHints``. The nodes are read only if there is one, and only after they have changed.
final class HintedServices: Sendable {
  private struct State {
    /// Nil after a change of the nodes.
    var hints: ZoneHints?
    /// What was last reported on each Service.
    var outcomes: [ObjectKey: [ZoneHints.Outcome]] = [:]
  }

  private let state: Mutex<State> = Mutex(State())

  /// - Returns: the Services whose hints may be outdated.
  func nodeChanged(_ change: Informer.Change) -> [ObjectKey] {
    if case .updated(let old, let new) = change, ZoneHints.Weight(NodeView(old)) == ZoneHints.Weight(NodeView(new)) {
      return []
    }
    return state.withLock { state in
      state.hints = nil
      return state.outcomes.keys.sorted()
    }
  }

  /// The zones' shares. From now on ``nodeChanged(_:)`` returns the Service.
  func hints(for service: ObjectKey, nodes: () -> [Value]) -> ZoneHints {
    state.withLock { state in
      let hints: ZoneHints = state.hints ?? ZoneHints(nodes: nodes().map(NodeView.init))
      state.hints = hints
      state.outcomes[service] = state.outcomes[service] ?? []
      return hints
    }
  }

  /// - Parameter outcomes: empty for a Service that is gone or wants no hints, which is then forgotten.
  /// - Returns: what has not been reported yet.
  @discardableResult
  func note(_ outcomes: [ZoneHints.Outcome], of service: ObjectKey) -> [ZoneHints.Outcome] {
    let known: [ZoneHints.Outcome] = state.withLock { state in
      defer { state.outcomes[service] = outcomes.isEmpty ? nil : outcomes }
      return state.outcomes[service] ?? []
    }
    guard outcomes.isEmpty else { return outcomes.filter { !known.contains($0) } }
    return known.filter { $0.refusal == nil }.map {
      ZoneHints.Outcome(addressType: $0.addressType, refusal: "Topology Aware Hints has been disabled")
    }
  }
}
