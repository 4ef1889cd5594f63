import Linux
import Primitives

/// The kernel's routes at one moment, with those to pods apart from the machine's own.
struct RouteTable {
  private(set) var toPods: [CIDR: KernelRoute] = [:]
  /// The most specific first.
  private var others: [KernelRoute] = []

  init(podCIDRs: some Sequence<CIDR>) throws(SystemError) {
    let known = Set(podCIDRs.flatMap { [$0, CIDR(host: $0.first)] })
    for route in try KernelRoute.all() {
      if route.isInMainTable, known.contains(route.destination) {
        toPods[route.destination] = route
      } else {
        others.append(route)
      }
    }
    func rank(_ route: KernelRoute) -> Int { 2 * route.destination.prefixLength + (route.isInMainTable ? 1 : 0) }
    others.sort { rank($0) > rank($1) }
  }

  func hop(to address: IPAddress) -> Peer.Hop? {
    guard let route = others.first(where: { $0.destination.contains(address) }), route.link != 0 else { return nil }
    return route.gateway.map { .router($0, link: route.link) } ?? .neighbour(address)
  }

  func podCIDRs(by link: String) -> Set<CIDR> {
    let index = RouteSocket.index(of: link)
    return Set(toPods.values.filter { $0.link == index }.map(\.destination))
  }
}
