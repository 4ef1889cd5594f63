import Foundation
import HostEnvironment
import KubeAPI
import Synchronization

/// Keeps what a plug-in printed until it expires or is refused. Requests that wait at the same time share one run.
final class ExecCredentialCache: Sendable {
  private enum State {
    case empty
    case running
    case ended(Result<ExecPlugin.Credential, any Error>)
  }

  private let plugin: ExecPlugin
  private let state: Mutex<State> = Mutex(.empty)

  init(_ plugin: ExecPlugin) { self.plugin = plugin }

  /// A cancelled caller stops waiting; the plug-in runs on for the others.
  func credential() async throws -> ExecPlugin.Credential {
    var hasWaited = false
    while true {
      if let result = result(hasWaited: hasWaited) { return try result.get() }
      hasWaited = true
      try await Task.pause(for: .milliseconds(ExecPlugin.Limits.pollMilliseconds))
    }
  }

  /// A server has answered 401 to this credential.
  func discard(_ refused: ExecPlugin.Credential) {
    state.withLock { state in
      if case .ended(.success(refused)) = state { state = .empty }
    }
  }

  /// Nil while the plug-in runs, which this starts if need be.
  ///
  /// - Parameter hasWaited: the caller takes the outcome of the last run, even a failure.
  private func result(hasWaited: Bool) -> Result<ExecPlugin.Credential, any Error>? {
    state.withLock { state in
      switch state {
      case .running: return nil
      case .ended(let result) where hasWaited: return result
      case .ended(.success(let credential)) where credential.expiry.map({ $0 > .now }) ?? true:
        return .success(credential)
      case .empty, .ended:
        state = .running
        Thread.detachNewThread { [self] in
          let result = Result { try plugin.run() }
          self.state.withLock { $0 = .ended(result) }
        }
        return nil
      }
    }
  }
}
