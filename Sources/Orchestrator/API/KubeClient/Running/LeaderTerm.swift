import KubeAPI

/// Identifies one leader's term as the holder of a Lease. A leader sends it with each write, and the API server refuses
/// the write once another replica holds the Lease. kube-apiserver ignores the header.
public struct LeaderTerm: Sendable, Equatable, LosslessStringConvertible {
  public static let header: String = "martlet-leader-term"

  public let lease: ObjectKey
  private let acquireTime: String

  public init(of lease: Value) {
    self.lease = ObjectKey(lease)
    acquireTime = lease["spec"]["acquireTime"].string ?? ""
  }

  public init?(_ description: String) {
    let parts: [String] = description.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
      .map { String(Substring($0)) }
    guard parts.count == 3 else { return nil }
    (lease, acquireTime) = (ObjectKey(namespace: parts[0], name: parts[1]), parts[2])
  }

  public var description: String { "\(lease.namespace)/\(lease.name)/\(acquireTime)" }
}
