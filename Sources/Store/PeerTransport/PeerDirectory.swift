import Primitives
import Replica
import Synchronization

/// Who may call, shared by all connections of a member.
///
/// A member that was away while all others were replaced doesn't know those who call it now, and would never catch up
/// if it refused them. So a caller of its own cluster that it knows nothing bad of is let in, and said goodbye to
/// when the log tells better. (etcd takes the sender's URLs from a header, for the same reason.)
final class PeerDirectory: Sendable {
  private struct State {
    var roster: ClusterRoster
    /// Callers that the roster doesn't have.
    var introduced: [ClusterMember] = []
  }
  private let current: Mutex<State>
  /// See `PeerNetwork.Settings.hints`.
  private let hints: [NodeID: String]

  init(_ roster: ClusterRoster, hints: [NodeID: String] = [:]) {
    current = Mutex(State(roster: roster))
    self.hints = hints
  }

  var roster: ClusterRoster { current.withLock { $0.roster } }

  /// The members, and those who introduced themselves. A member that says to be elsewhere than the roster has it is looked
  /// for there, too: this one may have been away when the others moved.
  var reachable: ClusterRoster {
    current.withLock { state in
      var members = state.roster.members
      for (position, member) in members.enumerated() {
        if let hint = hints[member.id], !member.peerURLs.contains(hint) {
          members[position].peerURLs.insert(hint, at: 0)
        }
      }
      for one in state.introduced {
        if let position = members.firstIndex(where: { $0.id == one.id }) {
          members[position].peerURLs += one.peerURLs.filter { !members[position].peerURLs.contains($0) }
        } else {
          members.append(one)
        }
      }
      return ClusterRoster(members: members, removed: state.roster.removed)
    }
  }

  func update(_ roster: ClusterRoster) {
    current.withLock { state in
      let before = state.roster
      state.roster = roster
      state.introduced.removeAll { one in
        if roster.removed.contains(one.id) { return true }
        guard let member = roster.members.first(where: { $0.id == one.id }) else { return false }
        // What the log has told since counts.
        return member.peerURLs != before.members.first { $0.id == one.id }?.peerURLs
      }
    }
  }

  func isMember(_ id: NodeID) -> Bool {
    current.withLock { $0.roster.members.contains { $0.id == id } }
  }

  /// Whether a caller that shows the mark `shown` began with the same state as this member, whose mark is `own`.
  func sharesFounding(_ id: NodeID, shown: UInt64, own: FoundingMark?) -> Bool {
    guard let own, shown == 0 else { return shown == own?.hash ?? 0 }
    if own.founders.contains(id) { return false }
    // A member that was added later shows none. Until the first name is published, nobody has been added.
    return roster.members.contains { $0.id == id || !$0.name.isEmpty }
  }

  func isRemoved(_ id: NodeID) -> Bool { current.withLock { $0.roster.removed.contains(id) } }

  /// Notes where a caller listens that isn't a member as far as this one knows, or another address of it. False if it can't
  /// be answered.
  func introduce(_ id: NodeID, urls: [String]) -> Bool {
    guard urls.contains(where: { PeerAddress($0) != nil }) else { return false }
    return current.withLock { state in
      state.introduced.removeAll { $0.id == id }
      if let member = state.roster.members.first(where: { $0.id == id }), Set(member.peerURLs) == Set(urls) { return true }
      guard state.introduced.count < Limits.introducedMembers else { return false }
      state.introduced.append(ClusterMember(id: id, name: "", peerURLs: urls, clientURLs: []))
      return true
    }
  }

  func urls(of id: NodeID) -> [String] {
    current.withLock { state in hints[id].map { [$0] } ?? state.roster.members.first { $0.id == id }?.peerURLs ?? [] }
  }
}

/// Where a member listens, from one of its peer URLs.
struct PeerAddress: Equatable, CustomStringConvertible {
  var host: String
  var port: Int
  /// Whether the URL asks for TLS: members go over to it one by one.
  var isSecured = false

  var description: String { "\(host):\(port)" }

  init(host: String, port: Int, isSecured: Bool = false) {
    self.host = host
    self.port = port
    self.isSecured = isSecured
  }

  /// Reads `scheme://host:port`; nil where it is something else.
  init?(_ url: String) {
    guard let separator = url.firstRange(of: "://") else { return nil }
    let rest = url[separator.upperBound...]
    guard let colon = rest.lastIndex(of: ":"), let port = Int(rest[rest.index(after: colon)...]),
      (1...65_535).contains(port)
    else { return nil }
    var host = rest[..<colon]
    if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
    guard !host.isEmpty else { return nil }
    self.init(host: String(host), port: port, isSecured: url.hasPrefix("https:"))
  }
}
