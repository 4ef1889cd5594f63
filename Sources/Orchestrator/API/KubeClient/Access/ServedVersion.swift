import HTTP1Client
import HostEnvironment
import KubeAPI
import Synchronization

/// The version of Kubernetes that a component behaves as. It can rise while the component runs, so read it at each use.
public final class ServedVersion: Sendable {
  /// Shared by the clients of a process that runs one component.
  public static let ofProcess: ServedVersion = ServedVersion()

  /// How long a raise of the cluster's version may take to reach a component.
  fileprivate static let interval: Duration = .seconds(10)
  /// At the newest version only a restored snapshot can bring a change.
  fileprivate static let settledInterval: Duration = .seconds(60)

  private struct State {
    var version: KubernetesVersion = .oldest
    var limit: KubernetesVersion = .newest
    /// The tasks in ``waitForChange(from:)``, by a number of their own.
    var waiters: [Int: AsyncStream<Never>.Continuation] = [:]
    var lastWaiter: Int = 0
  }

  private let state: Mutex<State> = Mutex(State())
  /// While this is set, a client reads `/version` before any request, so that no API data is acted on before the
  /// version is known.
  let isAwaited: Atomic<Bool> = Atomic(false)

  public init() {}

  public var current: KubernetesVersion {
    get { state.withLock { $0.version } }
    set {
      let woken: [AsyncStream<Never>.Continuation] = state.withLock { state in
        let old: KubernetesVersion = exchange(&state.version, with: min(newValue, state.limit))
        return old == state.version ? [] : state.waiters.sorted { $0.key < $1.key }.map(\.value)
      }
      for waiter in woken { waiter.finish() }
    }
  }

  /// Returns when the version is another than `known`, or the task is cancelled.
  public func waitForChange(from known: KubernetesVersion) async {
    let (change, waiter) = AsyncStream.makeStream(of: Never.self)
    let number: Int = state.withLock { state in
      state.lastWaiter += 1
      state.waiters[state.lastWaiter] = waiter
      return state.lastWaiter
    }
    if current == known { for await _ in change {} }
    state.withLock { $0.waiters[number] = nil }
  }

  public func has(_ feature: Feature) -> Bool { current.has(feature) }

  fileprivate func expect(atMost limit: KubernetesVersion) {
    state.withLock { $0.limit = limit }
    isAwaited.store(true, ordering: .releasing)
  }

  /// Takes the answer of `/version`. A kube-apiserver's `gitVersion` is that of its binary, whatever it emulates.
  func take(_ answer: Value) {
    let texts: [String] = ["1." + (answer["emulationMinor"].string ?? ""), answer["gitVersion"].string ?? ""]
    if let version: KubernetesVersion = texts.compactMap(KubernetesVersion.init(nearest:)).first { current = version }
    isAwaited.store(false, ordering: .releasing)
  }
}

extension APIClient {
  /// Reads the version now, for a decision that must not miss a raise of a few seconds ago.
  public func refreshServedVersion() async throws { servedVersion.take(try await get("/version")) }

  /// Keeps ``servedVersion`` at the API server's version, from the next request on and until the task is cancelled.
  ///
  /// - Parameter limit: `--emulated-version`.
  @discardableResult
  public func followServedVersion(atMost limit: KubernetesVersion = .newest) -> Task<Void, any Error> {
    servedVersion.expect(atMost: limit)
    return Task {
      while true {
        // The component's own requests report a server that fails.
        _ = try? await readServedVersion()?.body.collect(limit: Limits.versionBytes)
        try await Task.pause(
          for: servedVersion.current < limit ? ServedVersion.interval : ServedVersion.settledInterval)
      }
    }
  }
}
