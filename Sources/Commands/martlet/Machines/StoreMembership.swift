import EtcdMessages
import EtcdProto
import EtcdTransport
import NodeAgent
import SwiftProtobuf

/// Adds, moves and removes machines' members of the store.
final class StoreMembership: Sendable {
  struct Member: Sendable {
    var id: UInt64
    /// Empty until its first start.
    var name: String
    var peerURL: String
    var isLearner: Bool

    private var endpoint: StoreClient.Endpoint? { StoreClient.Endpoint(peerURL) }
    var host: String? { endpoint?.host }
    var isOnLoopback: Bool { host.flatMap { IPv4Address($0) }?.isLoopback ?? false }
    /// A member takes the port before its peer port for clients. Nil for one that other machines don't reach.
    var clientURL: String? { isOnLoopback ? nil : endpoint.map { "https://\($0.host):\($0.port - 1)" } }
  }

  struct Roster: Sendable {
    var members: [Member]
    /// The one that answered.
    var own: Member?

    /// A machine's member has its node's name, except the first machine's, which is older than the node.
    func member(named name: String, addresses: [String]) -> Member? {
      members.first { $0.name == name && !$0.isOnLoopback } ?? members.first { addresses.contains($0.host ?? "") }
    }
  }

  /// How long a change is tried. The store refuses one during an election, and shortly after a member has started.
  private static let patience = Duration.seconds(45)

  private let client: MessageClient

  /// - Parameter directory: whose certificate to show; nil for members on the loopback.
  init(endpoints: [String], directory: String? = nil) throws {
    let parsed = endpoints.compactMap { StoreClient.Endpoint($0) }
    guard !parsed.isEmpty else { throw StartFailure("no member of the store is known") }
    var settings = MessageClient.Settings(endpoints: parsed)
    if let directory {
      settings.tls = try StoreCredentials(directory: directory).clientTLS()
    } else {
      settings.callTimeout = .seconds(1)
    }
    client = MessageClient(settings)
  }

  deinit { client.close() }

  func roster() async throws -> Roster {
    let answer: Etcdserverpb_MemberListResponse
    do { answer = try await client.call("Cluster/MemberList", Etcdserverpb_MemberListRequest(), isSafe: true) } catch {
      throw StartFailure("cannot list the store's members: \(error)")
    }
    let members = answer.members.map {
      Member(id: $0.id, name: $0.name, peerURL: $0.peerUrls.first ?? "", isLearner: $0.isLearner)
    }
    return Roster(members: members, own: members.first { $0.id == answer.header.memberID })
  }

  func move(_ id: UInt64, to peerURL: String) async throws {
    let request = Etcdserverpb_MemberUpdateRequest.with { ($0.id, $0.peerUrls) = (id, [peerURL]) }
    let _: Etcdserverpb_MemberUpdateResponse = try await client.call(
      "Cluster/MemberUpdate", request, isSafe: true, timeout: .seconds(10))
  }

  /// Succeeds if the member is gone already.
  func remove(_ id: UInt64) async throws {
    try await retrying("remove the member") {
      guard try await roster().members.contains(where: { $0.id == id }) else { return }
      try await removeOnce(id)
    }
  }

  /// Makes room for a new machine's member, and adds it as a learner. Goes on where an earlier try has stopped.
  ///
  /// - Parameter host: the address of the member that is asked, for its peer URL if that is still on the loopback.
  /// - Returns: the members, with the new one as `own`.
  func admit(name: String, peerURL: String, host: String) async throws -> Roster {
    var admitted: Roster?
    while true {
      if let admitted { return admitted }
      try await retrying("add this machine") {
        let roster = try await roster()
        if let taken = roster.members.first(where: { $0.name == name || $0.peerURL == peerURL && !$0.name.isEmpty }) {
          throw Refusal(
            "the store has a member \(taken.name) at \(taken.peerURL) already: choose another --node-name, or, if that "
              + "machine is gone, run 'martlet remove \(taken.name)' on a control-plane machine")
        }
        if let spare = roster.members.first(where: { $0.isOnLoopback && $0.id != roster.own?.id }) {
          try await removeOnce(spare.id)
        } else if let own = roster.own, own.isOnLoopback, let port = StoreClient.Endpoint(own.peerURL)?.port {
          try await move(own.id, to: "https://\(host):\(port)")
        } else if let added = roster.members.first(where: { $0.peerURL == peerURL }) {
          admitted = Roster(members: roster.members, own: added)
        } else {
          let request = Etcdserverpb_MemberAddRequest.with { ($0.peerUrls, $0.isLearner) = ([peerURL], true) }
          let _: Etcdserverpb_MemberAddResponse = try await client.call("Cluster/MemberAdd", request)
        }
      }
    }
  }

  private func removeOnce(_ id: UInt64) async throws {
    let _: Etcdserverpb_MemberRemoveResponse = try await client.call(
      "Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.with { $0.id = id }, timeout: .seconds(10))
  }

  /// What another try wouldn't change.
  private struct Refusal: Error {
    let message: String
    init(_ message: String) { self.message = message }
  }

  private func retrying(_ what: String, _ step: () async throws -> Void) async throws {
    let deadline = ContinuousClock.now + Self.patience
    while true {
      do { return try await step() } catch let refusal as Refusal { throw StartFailure(refusal.message) } catch {
        guard .now < deadline else { throw StartFailure("the store can't \(what): \(error)") }
      }
      try await Task.sleep(for: .milliseconds(200))
    }
  }
}
