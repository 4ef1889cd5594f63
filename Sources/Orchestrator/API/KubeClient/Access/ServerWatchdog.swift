import HTTP1Client
import HostEnvironment
import NIOCore
import Synchronization

/// Notices an API server that hangs while the client only waits.
///
/// The kernel of a stopped process still answers TCP's keep-alives, and a quiet watch looks like a dead one. HTTP/1.1 has
/// no ping, so the watchdog sends a request whenever a server with open exchanges has answered none for a while.
final class ServerWatchdog: Sendable {
  /// How long a server may be quiet before a probe, and how long it then has to answer.
  private let interval: Duration
  /// When each server answered last. Each entry has a task, which removes it.
  private let answers: Mutex<[ObjectIdentifier: MonotonicTime]> = Mutex([:])

  init(timeout: Duration) { interval = timeout / 2 }

  /// Watches a server that is about to get a request, for as long as it has open exchanges.
  func watch(_ server: any HTTPTransport, onHang: @escaping @Sendable () -> Void) {
    let id = ObjectIdentifier(server)
    let isNew: Bool = answers.withLock { answers in
      guard answers[id] == nil else { return false }
      answers[id] = .now
      return true
    }
    guard isNew else { return }
    Task {
      while let answered = lastAnswer(of: server) {
        try? await Task.pause(until: answered + interval)
        guard lastAnswer(of: server) == answered else { continue }
        let isBusy: Bool = answers.withLock { answers in
          if !server.isBusy { answers[id] = nil }
          return answers[id] != nil
        }
        guard isBusy else { return }
        if await !responds(server), lastAnswer(of: server) == answered { onHang() }
        answers.withLock { $0[id] = .now }
      }
    }
  }

  func noteAnswer(of server: any HTTPTransport) { answers.withLock { $0[ObjectIdentifier(server)]? = .now } }

  private func lastAnswer(of server: any HTTPTransport) -> MonotonicTime? {
    answers.withLock { $0[ObjectIdentifier(server)] }
  }

  /// Any status will do.
  private func responds(_ server: any HTTPTransport) async -> Bool {
    let probe = OutgoingRequest(method: "GET", target: "/livez", headers: [("user-agent", "martlet-probe")])
    do {
      let response = try await server.send(probe, headTimeout: TimeAmount(interval), isRepeatable: true)
      _ = try? await within(interval) { try await response.body.collect(limit: ServerPool.Limits.probeBytes) }
      return true
    } catch {
      return false
    }
  }
}
