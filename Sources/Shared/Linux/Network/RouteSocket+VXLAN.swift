import Glibc
import Primitives

/// A VXLAN link with static tables. Source of the numbers: `linux/if_link.h` and `linux/neighbour.h`.
extension RouteSocket {
  /// Creates a VXLAN link with address learning turned off.
  public mutating func createVXLAN(
    _ name: String, id: UInt32, port: UInt16, local: IPAddress, hardwareAddress: [UInt8]
  ) throws(SystemError) {
    enum Option: UInt16 {
      case id = 1
      case local = 4
      case learning = 7
      case port = 15
      case localV6 = 17
    }
    var message = Message(.newLink, flags: Flag.create | Flag.exclusive)
    message.appendLink()
    message.append(Attribute.linkName, name)
    message.append(Attribute.linkHardwareAddress, bytes: hardwareAddress)
    message.append(Attribute.linkInfo) { info in
      info.append(Attribute.infoKind, "vxlan")
      info.append(Attribute.infoData) { data in
        data.append(Option.id.rawValue, id)
        data.append((local.isV6 ? Option.localV6 : .local).rawValue, bytes: local.bytes)
        data.append(Option.learning.rawValue, bytes: [0])
        data.append(Option.port.rawValue) { $0.append(raw: port.bigEndian) }
      }
    }
    try send(message, "create the VXLAN link \(name)")
  }

  public enum NeighbourTable: Sendable {
    /// The hardware address of a next hop.
    case nextHops
    /// The machine to which the frames for a hardware address are sent.
    case forwarding
  }

  /// Adds, replaces or removes a permanent entry.
  public mutating func setNeighbour(
    _ address: IPAddress, hardwareAddress: [UInt8], in table: NeighbourTable, of link: UInt32, isPresent: Bool = true
  ) throws(SystemError) {
    var message = isPresent ? Message(.newNeighbour, flags: Flag.create | Flag.replace) : Message(.deleteNeighbour)
    // `struct ndmsg`: family, link, NUD_PERMANENT, NTF_SELF. Then NDA_DST and NDA_LLADDR.
    message.body += [table == .forwarding ? UInt8(PF_BRIDGE) : address.family, 0, 0, 0]
    message.append(raw: link)
    message.append(raw: UInt16(0x80))
    message.body += [table == .forwarding ? 2 : 0, 0]
    message.append(1, bytes: address.bytes)
    message.append(2, bytes: hardwareAddress)
    try send(message, "change the neighbour \(address)")
  }
}
