import Glibc
import HTTPServer
import HostEnvironment
import KubeAPI
import Primitives
import Synchronization

/// `/livez`, `/readyz` and `/healthz`: whether to restart the server, and whether to send it requests.
///
/// Answers are plain text, `ok` or a list of what failed; `?verbose` lists all, and each check also has
/// a path of its own, such as `/readyz/etcd`.
///
/// The checks have kube-apiserver's names, which probes and `?exclude=` use. Each asks the part that does that job here,
/// so several share one answer: one watch cache stands for all informers.
package final class HealthChecks: Sendable {
  /// A step of `Bootstrap`, by the name of its check.
  package enum Step: String, CaseIterable {
    case namespaces = "poststarthook/start-system-namespaces-controller"
    case priorityClasses = "poststarthook/scheduling/bootstrap-system-priority-classes"
    case roles = "poststarthook/rbac/bootstrap-roles"
    case serviceCIDR = "poststarthook/start-kubernetes-service-cidr-controller"
    case flowSchemas = "poststarthook/priority-and-fairness-config-producer"
    case apiServices = "autoregister-completion"
    case tokenTracking = "poststarthook/start-legacy-token-tracking-controller"
    case authenticationInfo = "poststarthook/start-cluster-authentication-info-controller"
    case serviceRepair = "poststarthook/start-service-ip-repair-controllers"
    case endpoints = "poststarthook/bootstrap-controller"
  }

  /// A task that must run as long as the server does.
  package enum Controller: CaseIterable {
    case customResources, flowControl, apiServices

    fileprivate var hooks: [String] {
      switch self {
      case .customResources: ["start-apiextensions-controllers"]
      case .flowControl: ["priority-and-fairness-config-consumer", "priority-and-fairness-filter"]
      case .apiServices:
        [
          "kube-apiserver-autoregistration", "apiservice-status-local-available-controller",
          "apiservice-status-remote-available-controller",
        ]
      }
    }
  }

  private struct State {
    /// The latest one. They run in the order of their cases.
    var finishedStep: Step?
    var running: Set<Controller> = []
    /// Nil while the log takes lines.
    var logBlockedSince: MonotonicTime?
    var isStopping = false
    /// When the store answered last, and what went wrong since.
    var storeAnswered: MonotonicTime?
    var storeTrouble: String?
  }
  private let state = Mutex(State())
  private let cache: WatchCache

  package init(cache: WatchCache) { self.cache = cache }

  package func noteFinished(_ step: Step) { state.withLock { $0.finishedStep = step } }

  package func run(_ controller: Controller, _ body: () async -> Void) async {
    state.withLock { _ = $0.running.insert(controller) }
    await body()
    state.withLock { _ = $0.running.remove(controller) }
  }

  /// Notes whether a write to the log would block: a pipe that nobody reads stops every task that logs.
  package func probeLog(descriptor: Int32 = STDERR_FILENO, now: MonotonicTime = .now) {
    var wanted = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
    let isBlocked = poll(&wanted, 1, 0) == 0
    state.withLock { $0.logBlockedSince = isBlocked ? $0.logBlockedSince ?? now : nil }
  }

  package func noteStopping() { state.withLock { $0.isStopping = true } }
  package func noteStoreAnswered() {
    state.withLock { state in
      state.storeAnswered = .now
      state.storeTrouble = nil
    }
  }
  package func noteStore(trouble: String) { state.withLock { $0.storeTrouble = trouble } }

  /// A store that is asked every two seconds and hasn't answered for longer than this has failed.
  package static let storeSilence: Duration = .seconds(6)
  /// As in kube-apiserver.
  private static let logTimeout: Duration = .seconds(120)

  private static func storeFailure(_ state: State) -> String? {
    if let trouble = state.storeTrouble { return trouble }
    guard let answered = state.storeAnswered else { return "the store has not answered yet" }
    let silence = MonotonicTime.now - answered
    return silence > storeSilence
      ? "the store has not answered for \(silence.components.seconds) s" : nil
  }

  typealias Check = (name: String, failure: String?)

  /// The checks that can fail `/livez`. A restart doesn't help a server that waits for its store.
  private static let vital: Set<String> = ["ping", "log"]

  /// - Parameter endpoint: `livez`, `readyz` or `healthz`.
  func checks(_ endpoint: String) -> [Check] {
    let state = state.withLock { $0 }
    let isLogBlocked = state.logBlockedSince.map { .now - $0 > Self.logTimeout } ?? false
    let store = Self.storeFailure(state)
    let unfilled = cache.isReady ? nil : "the cache is not filled yet"
    var checks: [Check] = [
      ("ping", nil), ("log", isLogBlocked ? "log output is blocked" : nil), ("etcd", store), ("watch-cache", unfilled),
    ]
    if endpoint == "readyz" { checks += [("etcd-readiness", store), ("informer-sync", unfilled)] }
    func add(hooks: [String], _ failure: String?) { checks += hooks.map { ("poststarthook/" + $0, failure) } }
    // The error names objects, and anybody may ask here.
    func unreadable(_ check: () throws -> Void) -> String? {
      unfilled ?? ((try? check()) == nil ? "objects that the server needs can't be decrypted" : nil)
    }
    add(hooks: ["generic-apiserver-start-informers", "storage-object-count-tracker-hook"], unfilled)
    add(hooks: ["storage-readiness"], unfilled)
    add(hooks: ["start-apiserver-admission-initializer"], unreadable { try cache.checkGoverningObjects() })
    add(
      hooks: ["start-apiextensions-informers", "crd-informer-synced"],
      unreadable { try cache.checkDecrypted(prefix: SchemeSource.definitions, namespace: "") })
    // Routes, discovery and OpenAPI are derived from the cached APIServices when a request needs them.
    add(
      hooks: [
        "start-kube-aggregator-informers", "apiservice-registration-controller", "apiservice-discovery-controller",
        "apiservice-openapi-controller", "apiservice-openapiv3-controller",
      ], unreadable { try cache.checkDecrypted(prefix: Aggregation.prefix, namespace: "") })
    for controller in Controller.allCases {
      add(hooks: controller.hooks, state.running.contains(controller) ? nil : "the controller is not running")
    }
    let finished = state.finishedStep.flatMap { Step.allCases.firstIndex(of: $0) } ?? -1
    let unfinished = "the system objects do not exist yet"
    checks += Step.allCases.enumerated().map { ($1.rawValue, $0 <= finished ? nil : unfinished) }
    // Earlier releases have this name for all steps.
    add(hooks: ["start-system-namespaces"], state.finishedStep == .endpoints ? nil : unfinished)
    if endpoint == "readyz" { checks.append(("shutdown", state.isStopping ? "the server is shutting down" : nil)) }
    return checks
  }

  /// - Returns: nil for paths that are not about health.
  func answer(_ target: RequestTarget) -> HTTPResponse? {
    guard let endpoint = target.segments.first, ["livez", "readyz", "healthz"].contains(endpoint)
    else { return nil }
    let checks = checks(endpoint)
    if target.segments.count > 1 {
      let name = target.segments.dropFirst().joined(separator: "/")
      guard let check = checks.first(where: { $0.name == name }) else { return nil }
      return text(check.failure == nil ? 200 : 500, check.failure ?? "ok")
    }
    let excluded = Set(target.values(of: "exclude").flatMap { $0.split(separator: ",").map(String.init) })
    let hasFailed = checks.contains {
      $0.failure != nil && !excluded.contains($0.name) && (endpoint != "livez" || Self.vital.contains($0.name))
    }
    if !hasFailed && target.value(of: "verbose") == nil { return text(200, "ok") }
    var lines = checks.map { check in
      if excluded.contains(check.name) { return "[+]\(check.name) excluded: ok" }
      return check.failure.map { "[-]\(check.name) failed: \($0)" } ?? "[+]\(check.name) ok"
    }
    let unknown = excluded.subtracting(checks.map(\.name)).sorted().map { quoted($0) }
    if !unknown.isEmpty {
      lines.append("warn: some health checks cannot be excluded: no matches for " + unknown.joined(separator: ","))
    }
    lines.append("\(endpoint) check \(hasFailed ? "failed" : "passed")")
    return text(hasFailed ? 500 : 200, lines.joined(separator: "\n") + "\n")
  }

  private func text(_ status: Int, _ text: String) -> HTTPResponse {
    HTTPResponse(
      status: status, fields: ["Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff"],
      body: .bytes(Array(text.utf8)))
  }
}
