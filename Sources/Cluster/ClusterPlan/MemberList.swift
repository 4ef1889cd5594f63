import Primitives

/// The store's members, as one of them reported them.
public struct MemberList: Sendable, Equatable {
  public struct Member: Sendable, Equatable {
    public var id: UInt64
    /// Empty until its first start.
    public var name: String
    /// `SCHEME://HOST:PORT`
    public var peerURL: String
    public var isLearner: Bool

    public init(id: UInt64, name: String, peerURL: String, isLearner: Bool) {
      self.id = id
      self.name = name
      self.peerURL = peerURL
      self.isLearner = isLearner
    }

    public var host: String { urlHost.filter { $0 != "[" && $0 != "]" } }

    private var urlHost: String {
      let place = peerURL.drop { $0 != "/" }.dropFirst(2)
      return String(place[..<(place.lastIndex(of: ":") ?? place.endIndex)])
    }

    public var peerPort: Int? { peerURL.split(separator: ":").last.flatMap { Int($0) } }
    public var isOnLoopback: Bool { IPAddress(host)?.isLoopback ?? false }

    /// A member's client port is its peer port minus one. Nil for a member on the loopback, which other machines can't
    /// reach.
    public var clientURL: String? { isOnLoopback ? nil : peerPort.map { "https://\(urlHost):\($0 - 1)" } }

    /// The client URL by which this machine reaches the member, also one on the loopback.
    public var probeURL: String { clientURL ?? "http://\(urlHost):\((peerPort ?? 0) - 1)" }

    public var removalAdvice: String {
      // The member list doesn't say what the first machine is called.
      let machine: String = name == StorePlan.founder ? "ITS-NODE-NAME" : name
      return "if that machine is gone, run 'martlet remove \(machine)' on a control-plane machine"
    }
  }

  public var members: [Member]
  /// The member that answered.
  public var own: Member?
  /// The store's cluster ID in hexadecimal digits. A restored store has the same member ids, but another cluster ID.
  public var storeCluster: String?

  public init(_ members: [Member], answeredBy id: UInt64) {
    self.members = members
    own = members.first { $0.id == id }
  }

  var others: [Member] { members.filter { $0.id != own?.id } }
}

/// A request to change the store's members. The store refuses a change that would leave it without a quorum.
public enum MemberChange: Sendable, Equatable {
  case addLearner(peerURL: String)
  case move(UInt64, peerURL: String)
  case remove(UInt64)
}
