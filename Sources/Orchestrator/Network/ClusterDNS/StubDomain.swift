import KubeAPI
import NIOCore
import Primitives

/// A domain with name servers of its own. Its names are never sent to the node's servers.
public struct StubDomain: Sendable {
  private let domain: String
  private let servers: [SocketAddress]

  /// Reads `DOMAIN=SERVER[,SERVER...]`. A server is an address, `IPV4:PORT` or `[IPV6]:PORT`.
  public init(_ text: String) throws {
    let halves = text.split(separator: "=", maxSplits: 1)
    domain = halves.first.map { $0.dropLast($0.last == "." ? 1 : 0).lowercased() } ?? ""
    guard halves.count == 2, Names.subdomainProblems(domain).isEmpty else {
      throw UsageFailure("--stub-domain must be like corp.example=10.0.0.53, not '\(text)'")
    }
    servers = try halves[1].split(separator: ",", omittingEmptySubsequences: false).map { server in
      if let address = IPAddress(server) { return try SocketAddress(ipAddress: "\(address)", port: 53) }
      guard let match = server.wholeMatch(of: /(?:\[(.+)\]|([\d.]+)):(\d+)/),
        let address = IPAddress(match.1 ?? match.2 ?? ""), let port = UInt16(match.3), port > 0
      else { throw UsageFailure("--stub-domain: '\(server)' is not an IP address with an optional port") }
      return try SocketAddress(ipAddress: "\(address)", port: Int(port))
    }
  }

  /// The servers of the longest domain that a name lies in; nil if there is none.
  static func servers(for name: String, among stubs: [StubDomain]) -> [SocketAddress]? {
    let name = "." + name.dropLast(name.last == "." ? 1 : 0)
    let longest = stubs.map(\.domain).filter { name.hasSuffix("." + $0) }.max { $0.count < $1.count }
    return longest.map { domain in stubs.filter { $0.domain == domain }.flatMap(\.servers) }
  }
}
