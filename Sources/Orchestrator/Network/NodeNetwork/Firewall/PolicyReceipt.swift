import KubeAPI
import Netfilter
import Primitives

/// The proxy's record that it has written a pod's network policies, for the node agent, which holds the pod until then.
///
/// A receipt is an element of a set in the policies' own nftables table. It is therefore written in the same
/// transaction as the rules, and goes with them at a reboot or a flush.
public struct PolicyReceipt: Hashable, Sendable {
  public static let table: String = "martlet-policy"
  public static let set: String = "isolated"
  /// nft limits a comment to 128 bytes.
  private static let podCharacters: Int = 100

  public let address: IPAddress
  /// The pod's `namespace/name`, cut to what a comment can hold.
  private let pod: String
  /// The directions in which the pod is isolated: `ingress`, `egress` or both.
  private let directions: Set<String>

  public init(address: IPAddress, pod: String, directions: Set<String>) {
    self.address = address
    self.pod = String(
      pod.filter { $0.isASCII && ($0.isLetter || $0.isNumber || "-./".contains($0)) }.prefix(Self.podCharacters))
    self.directions = directions
  }

  /// - Parameter listed: an element of the set, in nft's JSON.
  init?(listed: Value) {
    let element: Value = listed["elem"]
    let words: [Substring] = element["comment"].string?.split(separator: " ") ?? []
    guard let address = IPAddress(element["val"].string ?? ""), words.count == 2 else { return nil }
    self.init(address: address, pod: String(words[0]), directions: Set(words[1].split(separator: ",").map(String.init)))
  }

  /// The element of the set, in nft's syntax.
  public var element: String { "\(address) comment \"\(pod) \(directions.sorted().joined(separator: ","))\"" }

  /// Whether the rules are those of the same pod, and isolate it in at least the wanted directions.
  public func covers(_ wanted: PolicyReceipt) -> Bool {
    address == wanted.address && pod == wanted.pod && directions.isSuperset(of: wanted.directions)
  }

  /// Reads the kernel's receipts. Blocks.
  ///
  /// - Throws: also if no pod of the node is isolated, because there is no table then.
  public static func read(_ family: IPFamily) throws -> [PolicyReceipt] {
    let sets: [Value] = try NftListing.objects("set", in: "set", "\(family)", table, set)
    return sets.flatMap { $0["elem"].elements }.compactMap(PolicyReceipt.init(listed:))
  }

  /// Whether Martlet's proxy has written any rules on this machine. Blocks.
  public static func hasProxy() throws -> Bool {
    try NftListing.objects("table", in: "tables").contains { ["martlet", table].contains($0["name"].string) }
  }
}
