import Glibc
import Linux
import Primitives

/// Makes a silent TCP client send a packet, so that it can be reset.
///
/// A client accepts a reset only with the exact sequence number, which conntrack doesn't export. But it answers any SYN
/// on an open connection with an ACK that has that number (RFC 5961, section 4). With the connection's conntrack entry
/// gone, the Service's rules lead that ACK to a live endpoint, whose kernel knows no such connection and resets it.
///
/// ```
/// client ◀── SYN+ACK, from the Service's address ── this node
/// client ─── ACK ──▶ this node, DNAT ──▶ live endpoint ── RST ──▶ client
/// ```
///
/// The segment is a SYN+ACK because conntrack starts no entry for one, and lets it pass on an established connection,
/// as in a router before the client. A healthy connection that gets one is unharmed.
public enum ChallengeSegment {
  /// Sends a challenge segment to the client of each flow. Needs CAP_NET_RAW.
  public static func send(to flows: [ConntrackTable.Flow]) throws(SystemError) {
    for (family, flows) in Dictionary(grouping: flows, by: \.source.socketFamily) {
      let number = socket(family, Int32(SOCK_RAW.rawValue | SOCK_CLOEXEC.rawValue), Int32(IPPROTO_RAW))
      guard number >= 0 else { throw SystemError("open a raw socket") }
      defer { close(number) }
      for flow in flows {
        let bytes = packet(for: flow)
        // A client without a route must not hold up the others.
        _ = flow.source.withSocketAddress { sendto(number, bytes, bytes.count, Int32(MSG_DONTWAIT), $0, $1) }
      }
    }
  }

  private static func packet(for flow: ConntrackTable.Flow) -> [UInt8] {
    let addresses: [UInt8] = flow.destination.bytes + flow.source.bytes
    let (tcp, length, hops): (UInt8, UInt8, UInt8) = (6, 20, 64)
    // Ports, sequence and acknowledgement numbers, header length with SYN and ACK, window, checksum, urgent pointer.
    var words: [UInt16] = [flow.destinationPort, flow.sourcePort, 0, 0, 0, 0, 0x5012, 0, 0, 0]
    var sum: Int = words.reduce(Int(tcp + length)) { $0 + Int($1) }
    for (index, byte) in addresses.enumerated() { sum += Int(byte) << (index.isMultiple(of: 2) ? 8 : 0) }
    while sum > 0xFFFF { sum = (sum & 0xFFFF) + (sum >> 16) }
    words[8] = ~UInt16(sum)
    // The kernel fills in IPv4's length, id and checksum.
    let header: [UInt8] =
      flow.source.isV6 ? [0x60, 0, 0, 0, 0, length, tcp, hops] : [0x45, 0, 0, 0, 0, 0, 0, 0, hops, tcp, 0, 0]
    return header + addresses + words.flatMap(ConntrackTable.network)
  }
}
