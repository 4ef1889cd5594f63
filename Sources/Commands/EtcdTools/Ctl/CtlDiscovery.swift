import DNS
import Diagnostics
import Primitives
import Synchronization

/// Endpoints by DNS: `--discovery-srv`.
enum CtlDiscovery {
  /// A command asks for its endpoints more than once, and must not see them change.
  private static let found = Mutex<[ServiceDiscovery.Location]?>(nil)

  /// - Throws: `CtlFailure` where the domain has no such records.
  static func endpoints(domain: String, suffix: String, takesInsecure: Bool) throws -> [String] {
    try found.withLock { found in
      if found == nil {
        do { found = try ServiceDiscovery.find(.client, domain: domain, suffix: suffix) } catch {
          throw CtlFailure(.error, "\(error)").caused(by: error)
        }
        for location in found ?? [] where !takesInsecure && !location.isSecure {
          CtlOutput.complain("ignoring discovered insecure endpoint \(GoText.quoted(location.url))")
        }
      }
      return (found ?? []).filter { takesInsecure || $0.isSecure }.map(\.url)
    }
  }
}
