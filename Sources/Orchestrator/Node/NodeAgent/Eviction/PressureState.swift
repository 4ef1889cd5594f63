import HostEnvironment
import Synchronization

/// The conditions that ``EvictionManager`` has found last, for the node's status and for admission.
final class PressureState: Sendable {
  private struct State {
    var conditions: Set<Pressure>?
    var sleeper: Task<Void, any Error>?
    var isWoken: Bool = false
  }
  private let state = Mutex(State())

  /// The current conditions; nil before the first measurement.
  var conditions: Set<Pressure>? { state.withLock { $0.conditions } }

  func set(_ conditions: Set<Pressure>) {
    let sleeper = state.withLock { state -> Task<Void, any Error>? in
      defer { state.conditions = conditions }
      return state.conditions == conditions ? nil : state.sleeper
    }
    sleeper?.cancel()
  }

  /// Ends the present or the next sleep, because another part of the status has changed.
  func wake() {
    let sleeper = state.withLock { state in
      state.isWoken = true
      return state.sleeper
    }
    sleeper?.cancel()
  }

  /// Sleeps until the time is over or the conditions are no longer `known`. For one task at a time.
  func sleep(for duration: Duration, while known: Set<Pressure>?) async {
    let sleeper = Task { try await Task.pause(for: duration) }
    state.withLock { $0.sleeper = sleeper }
    if conditions != known || state.withLock({ $0.isWoken }) { sleeper.cancel() }
    defer { state.withLock { $0.isWoken = false } }
    await withTaskCancellationHandler {
      _ = await sleeper.result
    } onCancel: {
      sleeper.cancel()
    }
  }
}
