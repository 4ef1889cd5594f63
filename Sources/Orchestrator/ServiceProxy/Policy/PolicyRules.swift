import Primitives

/// What one node lets its pods send and receive: network policies with their selectors resolved.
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
    /// In order, apart, and never none.
    case addresses([ClosedRange<UInt32>])
  }

  /// A connection's protocol and destination port.
  enum Ports: Hashable, Sendable {
    /// Of every protocol, too.
    case all
    /// In order, apart, and never none.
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
    /// By a pod's address, all that it is allowed. A pod that isn't here is allowed everything.
    var isolated: [UInt32: [Allowance]] = [:]
    /// The same for isolated pods whose address isn't known yet, without repetitions.
    var starting: [[Allowance]] = []

    var isEmpty: Bool { isolated.isEmpty && starting.isEmpty }
  }

  var sides: [Direction: Side] = [:]
  /// The addresses of the pods that a rule's selectors match, on any node.
  var podSets: [String: Set<UInt32>] = [:]
  /// Where pods have a port of one name.
  var portSets: [String: Set<ServicePort.Target>] = [:]
  /// The addresses of this node's pods; empty unless one is starting.
  var known: Set<UInt32> = []
  var podCIDR: CIDR?
  /// The policies that select a pod of this node, as `namespace/name`.
  var policies: Set<String> = []

  /// Whether no pod of the node is isolated.
  var isEmpty: Bool { sides.values.allSatisfy(\.isEmpty) }
}

extension [ClosedRange<UInt32>] {
  /// The same numbers in order, with ranges that overlap or touch made one. The kernel takes no others.
  var merged: Self {
    var result: Self = []
    for range in sorted(by: { $0.lowerBound < $1.lowerBound }) {
      if let last = result.last, UInt64(range.lowerBound) <= UInt64(last.upperBound) + 1 {
        result[result.count - 1] = last.lowerBound...Swift.max(last.upperBound, range.upperBound)
      } else {
        result.append(range)
      }
    }
    return result
  }

  func subtracting(_ hole: ClosedRange<UInt32>) -> Self {
    var result: Self = []
    for range in self {
      if range.lowerBound < hole.lowerBound {
        result.append(range.lowerBound...Swift.min(range.upperBound, hole.lowerBound - 1))
      }
      if range.upperBound > hole.upperBound {
        result.append(Swift.max(range.lowerBound, hole.upperBound + 1)...range.upperBound)
      }
    }
    return result
  }
}
