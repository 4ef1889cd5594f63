import Primitives

/// Where a member's log ends. A running member reports this on its peer port, also without a majority.
public struct LogReport: Sendable, Equatable {
  public static let path: String = "/martlet/log-end"

  public let identity: ClusterIdentity
  public let index: LogIndex
  public let term: Term
  /// Whether the member's release can apply `CommandKind.bump`.
  public private(set) var knowsBump: Bool = true

  public init(_ identity: ClusterIdentity, index: LogIndex, term: Term) {
    (self.identity, self.index, self.term) = (identity, index, term)
  }

  /// The cluster's ID, the member's ID, the index, the term, and a 1 for `knowsBump`, in decimal.
  public var text: String { "\(identity.cluster) \(identity.member.rawValue) \(index.rawValue) \(term.rawValue) 1\n" }

  public init?(text: String) {
    let numbers: [UInt64] = text.split(whereSeparator: \.isWhitespace).compactMap { UInt64($0) }
    guard numbers.count >= 4, text.hasSuffix("\n") else { return nil }
    self.init(
      ClusterIdentity(cluster: numbers[0], member: NodeID(numbers[1])), index: LogIndex(numbers[2]),
      term: Term(numbers[3]))
    knowsBump = numbers.count > 4
  }
}
