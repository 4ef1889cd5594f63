import Primitives

/// The flags of `martlet up`, checked.
public struct UpOptions: Sendable {
  public static let mostNodes = 64

  /// Absolute, so that it means the same to every part.
  public let directory: String
  public var advertiseAddress: IPAddress?
  public var storePorts: [Int] = []
  /// The store, where it isn't this cluster's.
  public var foreignStore: String?
  /// Whether the store trusts everybody who reaches the loopback.
  public var opensStore: Bool = false
  /// The user who ran `sudo martlet up`.
  public var sudoUser: UInt32?
  /// One for each API server.
  public var apiPorts: [Int] = []
  public var nodePort: Int = 0
  /// 0 without nodes.
  public var nodeCount: Int = 0
  public var nodeName: String?
  public var isolatesNetwork: Bool = false
  public var keepsPods: Bool = false
  public var runsIngress: Bool = false
  /// The flags of `martlet snapshot schedule`; nil for no snapshots.
  public var snapshotFlags: [String]?
  public var images: [String] = []
  /// More flags for the processes, by part.
  public var extra: [String: [String]] = [:]
  public var join: JoinRequest?

  /// Options that run nothing.
  public init(directory: String) { self.directory = directory }

  /// Whether the user gave a part this flag.
  public func overrides(_ flag: String, of part: String) -> Bool {
    extra[part]?.contains { $0 == flag || $0.hasPrefix(flag + "=") } ?? false
  }
}
