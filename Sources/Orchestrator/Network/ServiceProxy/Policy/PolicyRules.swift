import Netfilter
import NodeNetwork
import Primitives

/// What one node lets its pods send and receive in one family: network policies with their selectors resolved.
///
/// Pure data, made by ``PolicyCompiler`` and printed by ``PolicyScript``. Each node judges its own pods alone: the
/// sender's node applies egress rules, the receiver's node ingress rules.
struct PolicyRules: Equatable, Sendable {
  enum Direction: String, CaseIterable, Sendable {
    case ingress, egress
  }

  /// The other end of a connection.
  enum Peer: Hashable, Sendable {
    case anybody
    /// A key of ``PolicyRules/podSets``.
    case pods(String)
    /// The ranges are sorted and disjoint, and there is at least one.
    case addresses([ClosedRange<IPAddress>])
  }

  /// A connection's protocol and destination port.
  enum Ports: Hashable, Sendable {
    /// All ports of all protocols.
    case all
    /// The ranges are sorted and disjoint, and there is at least one.
    case numbers(ServicePort.Transport, [ClosedRange<UInt32>])
    /// A key of ``PolicyRules/portSets``.
    case named(ServicePort.Transport, String)
  }

  /// One kind of connection that is allowed.
  struct Allowance: Hashable, Sendable {
    var peer: Peer
    var ports: Ports
    /// `namespace/name`, for people.
    var policy: String
  }

  /// One direction of the node's pods.
  struct Side: Equatable, Sendable {
    /// The allowed connections of each isolated pod, by its address. A pod without an entry is allowed everything.
    var isolated: [IPAddress: [Allowance]] = [:]
    /// The same for isolated pods whose address isn't known yet, without repetitions.
    var starting: [[Allowance]] = []

    var isEmpty: Bool { isolated.isEmpty && starting.isEmpty }
  }

  var sides: [Direction: Side] = [:]
  /// The addresses of the pods that a rule's selectors match, on any node, and the nodes' aliases that it admits.
  var podSets: [String: Set<IPAddress>] = [:]
  /// For each named port, the addresses and port numbers of the pods that declare it.
  var portSets: [String: Set<ServicePort.Target>] = [:]
  /// The addresses of this node's pods; empty unless one is starting.
  var known: Set<IPAddress> = []
  /// One for each isolated pod whose address is known.
  var receipts: Set<PolicyReceipt> = []
  var podCIDR: CIDR?
  /// The policies that select a pod of this node, as `namespace/name`.
  var policies: Set<String> = []

  /// Whether no pod of the node is isolated.
  var isEmpty: Bool { sides.values.allSatisfy(\.isEmpty) }
}

/// A node's rules of both families, which the kernel gets in one transaction.
struct DualPolicyRules: Equatable, Sendable {
  var v4: PolicyRules = PolicyRules()
  var v6: PolicyRules = PolicyRules()

  subscript(family: IPFamily) -> PolicyRules { family == .v6 ? v6 : v4 }

  var isEmpty: Bool { v4.isEmpty && v6.isEmpty }
  var policies: Set<String> { v4.policies.union(v6.policies) }
}

/// Ports and addresses, as the bounds of ranges.
protocol RangeBound: Comparable {
  /// Both wrap around.
  var previous: Self { get }
  var next: Self { get }
}

extension UInt32: RangeBound {
  var previous: Self { self &- 1 }
  var next: Self { self &+ 1 }
}

extension IPAddress: RangeBound {
  var previous: Self { IPAddress(number &- 1, isV6: isV6) }
  var next: Self { IPAddress(number &+ 1, isV6: isV6) }
}

extension ClosedRange where Bound: RangeBound {
  /// Sorts the ranges, and merges those that overlap or are adjacent. The kernel accepts ranges only in this form.
  static func merging(_ ranges: [Self]) -> [Self] {
    var result: [Self] = []
    for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if let last = result.last, range.lowerBound <= last.upperBound || range.lowerBound == last.upperBound.next {
        result[result.count - 1] = last.lowerBound...Swift.max(last.upperBound, range.upperBound)
      } else {
        result.append(range)
      }
    }
    return result
  }

  func subtracting(_ holes: [Self]) -> [Self] {
    var result: [Self] = []
    var start = lowerBound
    for hole in Self.merging(holes.filter { overlaps($0) }) {
      if start < hole.lowerBound { result.append(start...hole.lowerBound.previous) }
      if hole.upperBound >= upperBound { return result }
      start = hole.upperBound.next
    }
    return result + [start...upperBound]
  }
}
