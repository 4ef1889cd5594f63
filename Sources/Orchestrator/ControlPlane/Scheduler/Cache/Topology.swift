/// The topology domains of one node label: nodes with the same value are in the same domain.
///
/// Domains are numbered, so that a scheduling cycle counts pods in an array and hashes no strings.
struct Topology: Sendable {
  static let hostKey = "kubernetes.io/hostname"
  static let zoneKey = "topology.kubernetes.io/zone"

  /// By node slot; negative for a node without the label.
  private var domains: [Int32] = []
  /// By domain. A domain without nodes is in `unused`.
  private var members: [(value: String, nodes: Int)] = []
  private var numbers: [String: Int] = [:]
  private var unused: [Int] = []

  /// Every domain's number is below this.
  var size: Int { members.count }

  @inline(__always)
  func domain(of slot: NodeSlot) -> Int? { slot < domains.count && domains[slot] >= 0 ? Int(domains[slot]) : nil }

  /// - Parameter value: the value of the node's label; nil if the node lacks the label.
  mutating func set(_ value: String?, of slot: NodeSlot) {
    if let old = domain(of: slot) {
      if members[old].value == value { return }
      domains[slot] = -1
      members[old].nodes -= 1
      if members[old].nodes == 0 {
        numbers[members[old].value] = nil
        unused.append(old)
      }
    }
    guard let value else { return }
    let number = numbers[value] ?? unused.popLast() ?? members.count
    if number == members.count { members.append((value, 0)) }
    members[number] = (value, members[number].nodes + 1)
    numbers[value] = number
    while domains.count <= slot { domains.append(-1) }
    domains[slot] = Int32(number)
  }
}

/// A sum over pods for each domain of a topology.
struct DomainCounts {
  let topology: Topology
  private(set) var counts: [Int64]
  /// Whether no pod was counted.
  private(set) var isEmpty = true
  private(set) var classes: [EquivalenceClasses.ID] = []

  init(_ topology: Topology) {
    self.topology = topology
    counts = Array(repeating: 0, count: topology.size)
  }

  /// Counts the pods of a class. O(its nodes).
  ///
  /// - Parameter isCounted: whether the pods on a node count.
  mutating func add(
    _ pods: EquivalenceClass, weight: Int64 = 1, on isCounted: (NodeSlot) -> Bool = { _ in true }
  ) {
    classes.append(pods.id)
    for (slot, count) in pods.counts {
      guard let domain = topology.domain(of: NodeSlot(slot)), isCounted(NodeSlot(slot)) else { continue }
      counts[domain] += Int64(count) * weight
      isEmpty = false
    }
  }

  mutating func addNominee(on slot: NodeSlot) {
    guard let domain: Int = topology.domain(of: slot) else { return }
    counts[domain] += 1
    isEmpty = false
  }

  /// The sum of a node's domain; nil for a node without the label.
  subscript(slot: NodeSlot) -> Int64? { topology.domain(of: slot).map { counts[$0] } }
}
