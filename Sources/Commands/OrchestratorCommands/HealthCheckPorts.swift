import HTTPServer
import KubeAPI
import KubeClient
import Logging
import Netfilter
import ServiceProxy
import Synchronization

/// Answers load balancers that ask whether this node has pods of a service, each service on a port of its own.
final class HealthCheckPorts: Sendable {
  private struct Port {
    var check: HealthCheck
    let task: Task<Void, Never>
  }

  private let ports = Mutex<[Int: Port]>([:])
  private let router: Mutex<ServiceRouter?> = Mutex(nil)
  private let log: Logger

  init(log: Logger) { self.log = log }

  /// Call this before the first update: the answers depend on the router's health.
  func attach(to router: ServiceRouter) { self.router.withLock { $0 = router } }

  /// Opens and closes ports, so that there is one for each of `checks`.
  func update(_ checks: [HealthCheck]) {
    let wanted = Dictionary(checks.map { ($0.port, $0) }) { first, _ in first }
    ports.withLock { ports in
      let before = ports
      for (number, port) in ports where wanted[number]?.hasV6 != port.check.hasV6 {
        port.task.cancel()
        ports[number] = nil
      }
      for (number, check) in wanted {
        guard ports[number] == nil else {
          ports[number]?.check = check
          continue
        }
        let task = Task { [former = before[number]?.task] in
          await former?.value
          await self.serve(number, check.hasV6 && IPFamily.kernelHasV6 ? .v6 : .v4)
        }
        ports[number] = Port(check: check, task: task)
      }
    }
  }

  /// An IPv6 socket takes both families.
  private func serve(_ port: Int, _ family: IPFamily) async {
    let listener = HTTPListener(address: family.anyAddress, port: port, tls: nil, logger: log) { _ in
      self.answer(port) ?? HTTPResponse(status: 503)
    }
    var isReported: Bool = false
    while !Task.isCancelled {
      do { return try await listener.run() } catch {
        // Another proxy that is about to leave may have it.
        log.warning(
          "cannot serve load balancers' health checks on port {port} yet: {error}",
          metadata: ["port": "\(port)", "error": "\(error)"])
        if !isReported, !Task.isCancelled, let check: HealthCheck = ports.withLock({ $0[port]?.check }) {
          router.withLock { $0 }?.healthCheckFailed(check, error)
          isReported = true
        }
        try? await Task.sleep(for: .seconds(5))
      }
    }
  }

  private func answer(_ port: Int) -> HTTPResponse? {
    guard let check = ports.withLock({ $0[port]?.check }), let router = router.withLock({ $0 }) else { return nil }
    let (status, body): (Int, Value) = check.answer(router.health, now: .now)
    return HTTPResponse(
      status: status,
      fields: [
        "Content-Type": "application/json", "X-Content-Type-Options": "nosniff",
        "X-Load-Balancing-Endpoint-Weight": "\(check.endpoints)",
      ], body: .bytes(body.json))
  }
}
