import CResolve
import Primitives

/// Why a service was not found.
public struct DiscoveryError: CausedError, Sendable, CustomStringConvertible {
  public var description: String
  public var cause: (any Error)?
}

/// Finds etcd's services by the names that they have in the Domain Name System. Source: etcd's "Clustering Guide",
/// "DNS discovery".
///
/// | service | what |
/// |---|---|
/// | `etcd-server-ssl`, `etcd-server` | the members' peer URLs, over TLS and without |
/// | `etcd-client-ssl`, `etcd-client` | where clients go, over TLS and without |
public enum ServiceDiscovery {
  public enum Service: String, Sendable {
    case server = "etcd-server"
    case client = "etcd-client"
  }

  /// A place that a record names.
  public struct Location: Sendable, Hashable {
    public var isSecure: Bool
    public var host: String
    public var port: UInt16
    public var url: String { "\(isSecure ? "https" : "http")://\(host):\(port)" }
  }

  /// Looks records of a name up; tests give their own.
  public typealias Lookup = (_ name: String) throws(DiscoveryError) -> [ServiceRecord]

  /// Looks for a service: those under TLS first, then the others. Blocks, for as long as the system's resolver
  /// waits (`/etc/resolv.conf`).
  ///
  /// - Parameter suffix: tells several clusters of one domain apart (`--discovery-srv-name`).
  /// - Throws: `DiscoveryError` where neither is there.
  public static func find(
    _ service: Service, domain: String, suffix: String, lookup: Lookup = systemLookup
  ) throws(DiscoveryError) -> [Location] {
    var locations: [Location] = []
    var failures: [String] = []
    for isSecure in [true, false] {
      let labels = service.rawValue + (isSecure ? "-ssl" : "") + (suffix.isEmpty ? "" : "-\(suffix)")
      do throws(DiscoveryError) {
        locations += try lookup("_\(labels)._tcp.\(domain)")
          .map { Location(isSecure: isSecure, host: $0.target, port: $0.port) }
      } catch {
        failures.append("\(error)")
      }
    }
    guard failures.count < 2 else {
      throw DiscoveryError(description: "dns lookup errors: \(failures.joined(separator: " and "))")
    }
    return locations
  }

  /// Bytes of the longest answer: what a message over TCP can have.
  private static let answerBytes = 65_535
  private static let serviceType: Int32 = 33

  /// Asks the system's resolver, which caches nothing. Blocks.
  public static func systemLookup(_ name: String) throws(DiscoveryError) -> [ServiceRecord] {
    var answer = [UInt8](repeating: 0, count: answerBytes)
    var failure: Int32 = 0
    let length = cresolve_query(name, serviceType, &answer, Int32(answerBytes), &failure)
    guard length >= 0 else {
      let reason =
        switch failure {
        case HOST_NOT_FOUND: "no such host"
        case NO_DATA: "no such record"
        case TRY_AGAIN: "no name server answered"
        default: "the name server failed"
        }
      throw DiscoveryError(description: "lookup \(name): \(reason)")
    }
    do {
      let records = try DomainNameMessage.serviceRecords(in: Array(answer.prefix(Int(length))))
      var random = SystemRandomNumberGenerator()
      return ServiceRecord.inOrder(records, using: &random)
    } catch {
      throw DiscoveryError(
        description: "lookup \(name): the answer can't be read: \(error) (byte \(error.offset))", cause: error)
    }
  }
}
