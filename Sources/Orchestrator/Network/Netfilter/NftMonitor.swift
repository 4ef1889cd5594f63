import CLinux
import Dispatch
import Glibc

/// Listens for the kernel's notifications of deleted nftables tables. A firewall reload often deletes all tables.
public enum NftMonitor {
  /// `NFNLGRP_NFTABLES`, as a bit of `sockaddr_nl`'s groups.
  private static let group: UInt32 = 1 << 6
  /// `NFNL_SUBSYS_NFTABLES` and `NFT_MSG_DELTABLE`.
  private static let deleteTable: UInt16 = 10 << 8 | 2
  private static let headerBytes = 16
  /// Larger than any datagram of the kernel's notifications.
  private static let datagramBytes = 32 << 10

  /// Yields after any nftables table is deleted, including other programs' tables. The stream ends immediately if the
  /// kernel's notifications are unavailable.
  public static func tableRemovals() -> AsyncStream<Void> {
    let (stream, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    let socket = clinux_netfilter_socket()
    guard socket >= 0, subscribe(socket) else {
      if socket >= 0 { close(socket) }
      continuation.finish()
      return stream
    }
    let queue: DispatchQueue = DispatchQueue(label: "nft monitor")
    nonisolated(unsafe) let source = DispatchSource.makeReadSource(fileDescriptor: socket, queue: queue)
    source.setEventHandler { if drain(socket) { continuation.yield() } }
    source.setCancelHandler { close(socket) }
    continuation.onTermination = { _ in source.cancel() }
    source.resume()
    return stream
  }

  /// A number that the kernel raises with every change of any table. Far cheaper than a listing.
  public static var generation: UInt32? {
    let socket = clinux_netfilter_socket()
    guard socket >= 0 else { return nil }
    defer { close(socket) }
    // A netlink header with NFT_MSG_GETGEN, and an empty `nfgenmsg`. The answer, NFT_MSG_NEWGEN, has the number first.
    var request: (UInt32, UInt16, UInt16, UInt32, UInt32, UInt32) = (20, 10 << 8 | 16, 1, 0, 0, 0)
    var answer = [UInt32](repeating: 0, count: 7)
    guard send(socket, &request, 20, 0) == 20, recv(socket, &answer, 28, Int32(MSG_DONTWAIT)) == 28,
      answer.withUnsafeBytes({ $0.load(fromByteOffset: 4, as: UInt16.self) }) == 10 << 8 | 15
    else { return nil }
    return answer[6]
  }

  /// Whether the kernel denies this process access to nftables: root in a container often lacks CAP_NET_ADMIN.
  public static var isForbidden: Bool {
    let socket = clinux_netfilter_socket()
    guard socket >= 0 else { return socket == -EPERM }
    defer { close(socket) }
    return !subscribe(socket) && errno == EPERM
  }

  private static func subscribe(_ socket: Int32) -> Bool {
    // `sockaddr_nl`, which Swift doesn't import, is shorter than `sockaddr`: family, padding, port, groups.
    var address = sockaddr()
    address.sa_family = sa_family_t(AF_NETLINK)
    withUnsafeMutableBytes(of: &address) { $0.storeBytes(of: group, toByteOffset: 8, as: UInt32.self) }
    return bind(socket, &address, 12) == 0
  }

  /// Reads all pending notifications. Returns true if one reports a deleted table, or if some were lost.
  private static func drain(_ socket: Int32) -> Bool {
    var buffer = [UInt8](repeating: 0, count: datagramBytes)
    var isRemoved = false
    while true {
      let count = recv(socket, &buffer, datagramBytes, Int32(MSG_DONTWAIT))
      if count < 0, errno == ENOBUFS {
        isRemoved = true
        continue
      }
      guard count > 0 else { return isRemoved }
      buffer.withUnsafeBytes { bytes in
        var offset = 0
        while offset + headerBytes <= count {
          if bytes.loadUnaligned(fromByteOffset: offset + 4, as: UInt16.self) == deleteTable { isRemoved = true }
          let length = Int(bytes.loadUnaligned(fromByteOffset: offset, as: UInt32.self))
          offset += max(headerBytes, (length + 3) & ~3)
        }
      }
    }
  }
}
