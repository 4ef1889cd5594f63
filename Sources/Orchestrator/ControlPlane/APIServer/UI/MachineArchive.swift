import HostEnvironment
import KubeAPI

/// The archive of changes on the API server's machine, as the web UI needs it. The API server can't read an archive
/// itself, so its command provides this.
public struct MachineArchive: Sendable {
  public enum State: String, Sendable {
    case working
    /// The archive exists, but may lack the newest changes, or can't be restored.
    case failing
    case absent
  }

  /// The host name of the machine.
  let machine: String
  /// The flags with which `martlet undelete` finds the archive there.
  let flags: [String]
  /// The path of the administrator's kubeconfig there.
  let kubeconfig: String
  let retention: Duration
  /// The controllers' `--volume-trash-retention`.
  let trashRetention: String?
  let state: @Sendable () -> State
  let deleted: DeletionSurvey

  /// - Parameter listDeleted: replays the archive, and returns the output of `martlet list-deleted`.
  public init(
    machine: String, flags: [String], kubeconfig: String, retention: Duration, trashRetention: String?,
    state: @escaping @Sendable () -> State, listDeleted: @escaping @Sendable () async throws -> Value
  ) {
    (self.machine, self.flags, self.kubeconfig) = (machine, flags, kubeconfig)
    (self.retention, self.trashRetention, self.state) = (retention, trashRetention, state)
    deleted = DeletionSurvey(list: listDeleted)
  }
}

/// Runs one replay of the archive at a time, and only on request. A replay may take longer than a request may.
actor DeletionSurvey {
  enum Limits {
    /// How long a request waits for the replay.
    static let wait: Duration = .seconds(10)
    static let check: Duration = .milliseconds(100)
  }

  private let list: @Sendable () async throws -> Value
  /// The outcome of the last replay that has ended; nil while one runs, and before the first.
  private var outcome: Value?
  private var isRunning: Bool = false

  init(list: @escaping @Sendable () async throws -> Value) { self.list = list }

  /// Returns the list, or its `error`; nil if the replay is still running.
  ///
  /// - Parameter acceptsLast: true for a caller that waits for a replay which it has asked for earlier.
  func result(acceptsLast: Bool, within wait: Duration = Limits.wait) async -> Value? {
    if !isRunning, !acceptsLast || outcome?.object == nil {
      (isRunning, outcome) = (true, .none)
      Task {
        do { outcome = try await list() } catch { outcome = .some(["error": Value("\(error)")]) }
        isRunning = false
      }
    }
    let deadline: MonotonicTime = .now + wait
    while isRunning, .now < deadline, (try? await Task.pause(for: Limits.check)) != nil {}
    return outcome
  }
}
