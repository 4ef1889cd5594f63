import EventLoops
import HostEnvironment
import NIOCore
import Synchronization

/// Batches the node lease renewals of a large cluster.
///
/// A renewal that is handled alone wakes half a dozen threads, finds the processor's caches cold, and costs the store a
/// disk sync. A batch shares these costs, and the delay doesn't matter to a node: its lease lasts 40 s.
package final class HeartbeatBatcher: Sendable {
  private struct State {
    var window = HeartbeatWindow()
    var waiting: [CheckedContinuation<Bool, Never>] = []
  }

  private let loop: any EventLoop
  private let executor: EventLoopExecutor
  private let state = Mutex(State())

  /// - Parameter storeLoop: the event loop of the connection to the store. A batch runs on it, and is sent in one
  ///   write.
  package init(storeLoop: any EventLoop) {
    loop = storeLoop
    executor = EventLoopExecutor(storeLoop)
  }

  /// Whether a request renews a node's lease.
  static func isHeartbeat(_ info: RequestInfo) -> Bool {
    info.namespace == "kube-node-lease" && info.resource == "leases" && (info.verb == "update" || info.verb == "patch")
  }

  /// Handles a renewal at once, or with others within `HeartbeatWindow.Limits.length`.
  func handle<Answer: Sendable>(_ renewal: () async -> Answer) async -> Answer {
    let isBatched = await withCheckedContinuation { continuation in
      let decision = state.withLock { state in
        let decision = state.window.arrive(at: .now)
        if decision != .pass { state.waiting.append(continuation) }
        return decision
      }
      if decision == .pass { continuation.resume(returning: false) }
      if decision == .open { loop.run(after: HeartbeatWindow.Limits.length) { self.closeWindow() } }
    }
    guard isBatched else { return await renewal() }
    return await withTaskExecutorPreference(executor) {
      // A task moves to its new executor only when it suspends.
      await Task.yield()
      return await renewal()
    }
  }

  private func closeWindow() {
    let waiting = state.withLock { state in
      state.window.close()
      defer { state.waiting = [] }
      return state.waiting
    }
    for continuation in waiting { continuation.resume(returning: true) }
  }
}

/// Decides which renewals wait.
///
/// Waiting pays only where many nodes renew independently. A program that renews for many nodes with a few workers, as
/// kwok does, sends no more until it has its responses. Such a client is detected when nothing arrives in the second
/// half of a window. Batching then pauses for a while.
struct HeartbeatWindow {
  enum Limits {
    static let length = Duration.milliseconds(50)
    /// A window opens when two renewals arrive this close together, as most do from a few thousand nodes on.
    static let gap = Duration.milliseconds(10)
    /// How long batching pauses. Clients that wait for their responses are delayed by only one window in this period.
    static let pause = Duration.seconds(2)
  }

  enum Decision { case pass, open, join }

  private var lastArrival: MonotonicTime?
  /// Nil while no window is open.
  private var opened: MonotonicTime?
  private var pausedUntil: MonotonicTime?

  mutating func arrive(at now: MonotonicTime) -> Decision {
    defer { lastArrival = now }
    if opened != nil { return .join }
    guard let lastArrival, now - lastArrival < Limits.gap, now >= pausedUntil ?? now else { return .pass }
    opened = now
    return .open
  }

  mutating func close() {
    if let opened, let lastArrival, lastArrival - opened < Limits.length / 2 { pausedUntil = opened + Limits.pause }
    opened = nil
  }
}
