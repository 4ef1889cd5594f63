import KubeAPI
import KubeClient
import Linux

/// A machine that still runs the previous release, and its cluster, as the checks of changed defaults read them.
///
/// Each check is an extension in this folder. It reports a failure for what works today and would stop working under
/// this release, and `martlet check-restart` then keeps the previous release running.
struct UpgradeSurvey: Sendable {
  /// A new check goes into this list.
  static let checks: [@Sendable (UpgradeSurvey) async throws -> [Finding]] = [
    { try await $0.signIn() }, { try await $0.importedImages() }, { try await $0.balancers() },
    { try await $0.sitesBehindPolicies() }, { try await $0.redirects() }, { try $0.rehearsal() },
    { try await $0.admissionFiles() }, { $0.auditLog() }, { try await $0.nginxRestrictions() },
  ]

  /// The machine's data directory.
  let directory: String
  /// The process ID of the machine's `martlet up`.
  let supervisor: Int32
  let nodeNames: [String]
  /// Whether the machine runs a control plane. Only such a machine may read all of the cluster's objects.
  let isServer: Bool
  /// A client with the machine's own credentials: the administrator's on a server, and the node's on a worker.
  let api: APIClient

  /// The objects of a type in all namespaces. They come from the API server's cache, which needs no quorum.
  func list(_ type: ResourceType) async throws -> [Value] {
    try await api.list(type, resourceVersion: "0")["items"].elements
  }

  /// The command lines of a part's running processes, found by the files `NAME.PID.pid`.
  func commandLines(of part: String) -> [[String]] {
    Disk.names(in: directory + "/run").filter { $0.hasPrefix(part) && $0.hasSuffix(".pid") }.compactMap { file in
      let pid: Substring = file.split(separator: ".").dropLast().last ?? ""
      return (try? Disk.read("/proc/\(pid)/cmdline"))?.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }
  }

  /// A check that fails to run is a failure too, because nothing is known about what it would have found.
  func findings() async -> [Finding] {
    let found: [[Finding]] = await Self.checks.concurrentMap { check in
      do { return try await check(self) } catch {
        return [
          .failure(
            "UpgradeUnchecked", "cannot find out what this release changes here: \(Finding(error).cause)",
            remedy: "see the 'api' check")
        ]
      }
    }
    return found.flatMap(\.self)
  }
}
