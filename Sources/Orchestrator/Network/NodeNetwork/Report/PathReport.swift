/// What a node knows about its paths to the other nodes' pods.
public struct PathReport: Codable, Equatable, Sendable {
  public enum Transport: String, Codable, Sendable {
    case routes, vxlan
  }

  public enum State: String, Codable, Sendable {
    /// Not probed yet, or the other node ignores pings.
    case unknown
    case up, down
  }

  public struct Problem: Codable, Hashable, Sendable {
    /// The reason of its event: `PathDown`, `FirewallNotOpened`, `VXLANFailed`, `ForeignVXLANPackets`, `RouteFailed`,
    /// `ProbesFailed`, `PodMTUTooLarge`.
    public var reason: String
    public var cause: String
    public var remedy: String

    var message: String { "\(cause); \(remedy)" }
  }

  /// The path to one pod CIDR of another node. A dual-stack node has two paths.
  public struct Path: Codable, Equatable, Sendable {
    public var node: String
    /// The other node's address.
    public var address: String
    public var podCIDR: String
    public var transport: Transport
    public var state: State
    /// The size of the largest pod packet that gets through this path.
    public var mtu: Int
    /// The MTU that this machine's link suggests. Where `mtu` is lower, something on the way drops large packets.
    public var expectedMTU: Int
    public var problem: Problem?
  }

  public var node: String
  public var podMTU: Int
  public var paths: [Path]
  /// This node's problems that aren't specific to one path.
  public var problems: [Problem]
}
