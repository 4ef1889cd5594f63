import ClusterPlan

/// The store as the plans see it: a log of member lists and writes, of which each member has a prefix.
///
/// Raft has its own simulator. Here an entry reaches all running members at once, and one that was down lags until
/// there is a quorum again.
struct ModelStore {
  /// The members after each committed entry.
  private(set) var log: [[MemberList.Member]]
  /// How many entries each member's data directory holds.
  var copies: [UInt64: Int]
  var running: Set<UInt64> = []
  private var nextID: UInt64 = 4

  init() {
    let founders = [2380, 22380, 32380].enumerated().map {
      MemberList.Member(id: UInt64($0 + 1), name: "m\($0 + 1)", peerURL: "http://127.0.0.1:\($1)", isLearner: false)
    }
    log = [founders]
    copies = [1: 1, 2: 1, 3: 1]
  }

  var members: [MemberList.Member] { log[log.count - 1] }
  var voters: [UInt64] { members.filter { !$0.isLearner }.map(\.id) }
  var hasQuorum: Bool { isMajorityRunning(of: voters) }

  func contains(_ id: UInt64) -> Bool { members.contains { $0.id == id } }

  /// Nil where the member doesn't answer.
  func list(at id: UInt64, isLinearizable: Bool) -> MemberList? {
    guard running.contains(id), let count = copies[id] else { return nil }
    guard isLinearizable else { return MemberList(log[count - 1], answeredBy: id) }
    return hasQuorum && voters.contains(id) ? MemberList(members, answeredBy: id) : nil
  }

  /// Commits one entry, if there is a quorum.
  @discardableResult
  mutating func commit(_ change: (inout [MemberList.Member]) -> Void = { _ in }) -> Bool {
    guard hasQuorum else { return false }
    var next = members
    change(&next)
    for id in running where contains(id) { copies[id] = log.count + 1 }
    log.append(next)
    return true
  }

  /// Applies a change under the rules of `ReconfigurationCheck`.
  mutating func request(_ change: MemberChange, at id: UInt64) -> Bool {
    guard running.contains(id), voters.contains(id) else { return false }
    switch change {
    case .addLearner(let url):
      guard !members.contains(where: { $0.isLearner || $0.peerURL == url }) else { return false }
      let learner = MemberList.Member(id: nextID, name: "", peerURL: url, isLearner: true)
      nextID += 1
      return commit { $0.append(learner) }
    case .move(let id, let url):
      guard let index = members.firstIndex(where: { $0.id == id }) else { return false }
      return commit { $0[index].peerURL = url }
    case .remove(let id):
      guard contains(id), isMajorityRunning(of: voters.filter { $0 != id }) else { return false }
      return commit { $0.removeAll { $0.id == id } }
    }
  }

  private func isMajorityRunning(of ids: [UInt64]) -> Bool { ids.count(where: running.contains) > ids.count / 2 }
}
