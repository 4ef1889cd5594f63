import Linux
import Logging

extension APIClient {
  /// The longest time until new credentials in a kubeconfig are used. Each step of a CA rotation waits this long.
  public static let followInterval: Duration = .seconds(5)

  /// Goes on with what a kubeconfig says whenever that changes: certificates that were renewed, a token that was
  /// rotated, also in files that it names. Returns when the task is cancelled.
  ///
  /// - Parameters:
  ///   - known: what the client was made of.
  ///   - servers: to be asked instead of the file's own; empty for none.
  public func follow(
    _ path: String, known: Kubeconfig, servers: [Kubeconfig.Server] = [],
    every interval: Duration = APIClient.followInterval, log: Logger
  ) async {
    var known = known
    let watch: FileWatch = FileWatch(interval: interval)
    // Why the last reload failed. Such a kubeconfig may name other files, which are not watched, so the loop polls.
    var problem: String?
    while (try? await watch.wait(for: [path] + known.namedFiles, polls: problem != nil)) != nil {
      let logged: String? = problem.take()
      do {
        var found = try Kubeconfig(path: path)
        if !servers.isEmpty { found.servers = servers }
        guard found != known else { continue }
        try replaceConfiguration(by: found)
        for warning in found.warnings where !known.warnings.contains(warning) {
          log.warning("{warning}", metadata: ["msg": "check the kubeconfig", "warning": "\(warning)"])
        }
        known = found
        log.info("reloaded the credentials from {path}", metadata: ["path": "\(path)"])
      } catch {
        problem = "\(error)"
        guard problem != logged else { continue }
        log.warning(
          "cannot reload {path}; the last good credentials stay in use: {error}",
          metadata: ["path": "\(path)", "error": "\(error)"])
      }
    }
  }
}
