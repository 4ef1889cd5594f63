import CLinux
import Foundation
import KubeAPI
import Linux

/// Reads nft's JSON. Source: libnftables-json(5).
enum NftListing {
  /// A number that the kernel raises with every change of any table. Far cheaper than a listing.
  static var generation: UInt32? {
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

  /// Blocks.
  ///
  /// - Parameters:
  ///   - kind: `chain`, `rule`, `set` or `table`.
  ///   - words: what follows `nft list`.
  static func objects(_ kind: String, in words: String...) throws -> [Value] {
    let output = try SystemProgram("nft").output(["--json", "list"] + words, mostBytes: 64 << 20)
    return try Value(json: String(decoding: output, as: UTF8.self))["nftables"].elements.map { $0[kind] }
      .filter { !$0.isNull }
  }
}
