import Logging
import PeerTransport
import Primitives
import Replica

/// Finds out whether a running member's cluster can do without it for a moment. It asks only what all releases answer.
public struct RestartCheck {
  private let configuration: StoreConfiguration
  private let security: PeerNetwork.Security?

  public init(_ configuration: StoreConfiguration, log: Logger) throws {
    self.configuration = configuration
    security = try StoreTLS(configuration, log: log).peerSecurity
  }

  /// Whether stopping one voter ends a quorum that the others' return would keep. A cluster of one or two always pauses
  /// for a restart, and one without a quorum has nothing to lose.
  static func losesQuorum(voters: Int, soundOthers: Int) -> Bool {
    soundOthers < voters - 1 && soundOthers + 1 == voters / 2 + 1
  }

  /// The names of the members that must return first; empty if the member may restart.
  public func awaitedMembers() async -> [String] {
    let urls: [String] = configuration.ownPeerURLs + configuration.otherPeerURLs
    guard let members = try? await PeerInquiry.ask(urls, security: security, isOptional: true).roster.members,
      let own = members.first(where: { $0.name == configuration.name }), !own.isLearner
    else { return [] }
    let others: [ClusterMember] = members.filter { !$0.isLearner && $0.id != own.id }
    var down: [String] = []
    for member in others where await !isSound(member) {
      down.append("\(member.name.isEmpty ? "\(member.id)" : member.name) (\(member.peerURLs.joined(separator: ", ")))")
    }
    return Self.losesQuorum(voters: others.count + 1, soundOthers: others.count - down.count) ? down : []
  }

  /// A member answers a barrier only after it has applied a new entry, so it has caught up.
  private func isSound(_ member: ClusterMember) async -> Bool {
    for url in member.peerURLs {
      do {
        _ = try await PeerInquiry.barrier(at: url, security: security, admission: nil, timeout: .seconds(5))
        return true
      } catch { continue }
    }
    return false
  }
}
