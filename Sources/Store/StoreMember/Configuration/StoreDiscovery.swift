import DNS
import NIOCore
import Primitives

/// Members by DNS: `--discovery-srv`. Source: etcd's "Clustering Guide", "DNS discovery".
///
/// Every member asks, and finds itself among the answers by its address: names that resolve to what
/// `--initial-advertise-peer-urls` resolves to are its own. All members must read the same records, since the
/// addresses in them make up the members' ids.
public struct StoreDiscovery: Sendable {
  public var domain: String
  /// Tells several clusters of one domain apart.
  public var suffix: String

  public init(domain: String, suffix: String) { (self.domain, self.suffix) = (domain, suffix) }

  /// Asks who the members are. Blocks.
  ///
  /// - Throws: `StartFailure` where that can't be learnt, or this member isn't among them.
  func cluster(name: String, ownURLs: [Endpoint]) throws -> [StoreConfiguration.PeerAddress] {
    let locations: [ServiceDiscovery.Location]
    do {
      locations = try ServiceDiscovery.find(.server, domain: domain, suffix: suffix)
    } catch {
      throw StartFailure("cannot find the members by --discovery-srv \(domain)", cause: error)
    }
    let own = Set(try ownURLs.map { try Self.address(of: $0.host, $0.port) })
    var members: [StoreConfiguration.PeerAddress] = []
    for location in locations {
      let endpoint = try Endpoint(location.url, flag: "--discovery-srv")
      guard own.contains(try Self.address(of: endpoint.host, endpoint.port)) else {
        // Who they are is told by their addresses; names they tell themselves.
        members.append(.init(name: "\(members.count)", urls: [endpoint]))
        continue
      }
      if let wrong = ownURLs.first(where: { $0.isTLS != endpoint.isTLS }) {
        throw StartFailure(
          "bootstrap at \(location.url) from DNS has scheme mismatch with expected peer \(wrong.url)")
      }
      if let position = members.firstIndex(where: { $0.name == name }) {
        members[position].urls.append(endpoint)
      } else {
        members.append(.init(name: name, urls: [endpoint]))
      }
    }
    guard members.contains(where: { $0.name == name }) else {
      throw StartFailure(
        "cannot find local member \"\(name)\" in SRV records of \(domain): none resolves to "
          + "\(ownURLs.map(\.url).joined(separator: ",")) (--initial-advertise-peer-urls)")
    }
    return members
  }

  private static func address(of host: String, _ port: Int) throws -> SocketAddress {
    do { return try SocketAddress.makeAddressResolvingHost(host, port: port) } catch {
      throw StartFailure("cannot resolve \(host), which --discovery-srv needs", cause: error)
    }
  }
}
