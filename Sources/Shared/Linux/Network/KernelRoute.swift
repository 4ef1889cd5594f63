import Glibc
import Primitives

/// A unicast route of the kernel.
public struct KernelRoute: Sendable, Hashable {
  /// Its prefix length is 0 for a default route.
  public var destination: CIDR
  public var gateway: IPAddress?
  /// The interface's index; 0 for a route with several next hops.
  public var link: UInt32 = 0
  /// False for the tables of policy routing, which VPNs use.
  public var isInMainTable: Bool

  public var interface: String {
    var name = [CChar](repeating: 0, count: Int(IF_NAMESIZE))
    if_indextoname(link, &name)
    return String(decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
  }

  /// Both families and all tables. Needs no privilege.
  public static func all() throws(SystemError) -> [KernelRoute] {
    var message = RouteSocket.Message(.getRoute, flags: RouteSocket.Flag.dump)
    message.body = [UInt8](repeating: 0, count: 12)
    var routes: [KernelRoute] = []
    var socket = try RouteSocket()
    try socket.send(message, "list the routes") { if let route = KernelRoute($0) { routes.append(route) } }
    return routes
  }

  /// Reads `struct rtmsg` and its attributes.
  private init?(_ body: UnsafeRawBufferPointer) {
    guard body.count >= 12, [AF_INET, AF_INET6].contains(Int32(body[0])), body[7] == 1 else { return nil }
    var first = IPAddress(0, isV6: Int32(body[0]) == AF_INET6)
    var rest = body.dropFirst(12)
    while rest.count >= 4, case let length = Int(rest.loadUnaligned(as: UInt16.self)), length >= 4 {
      let value = rest.prefix(length).dropFirst(4)
      switch rest.loadUnaligned(fromByteOffset: 2, as: UInt16.self) {
      case RouteSocket.Attribute.destination: first = IPAddress(bytes: value) ?? first
      case RouteSocket.Attribute.gateway: gateway = IPAddress(bytes: value)
      case RouteSocket.Attribute.outLink: link = value.loadUnaligned(as: UInt32.self)
      default: break
      }
      rest = rest.dropFirst((length + 3) & ~3)
    }
    destination = CIDR(first, prefixLength: Int(body[1]))
    isInMainTable = body[4] == 254
  }
}
