import ClusterPlan
import EtcdMessages
import EtcdProto
import EtcdTransport
import Foundation
import Primitives
import StoreMember
import SwiftProtobuf

/// Adds, moves and removes machines' members of the store.
public final class StoreMembership: Sendable {
  /// How long a change is tried. The store refuses one during an election, and shortly after a member has started.
  private static let timeout: Duration = .seconds(45)

  /// The timeout for a call that would just be retried: a slow store needs more time, not another request.
  public static let slowCall: Duration = .seconds(5)

  private let client: MessageClient

  /// - Parameters:
  ///   - directory: the machine's data directory, which has the client certificate, and shows who may listen on the
  ///     loopback. Nil only for endpoints that `DataDirectory.storeEndpoints` has just checked.
  ///   - timeout: for connecting and for a call, instead of the defaults.
  public init(endpoints: [String], directory: String? = nil, timeout: Duration? = nil) throws {
    let parsed = endpoints.compactMap { StoreClient.Endpoint($0) }
    guard !parsed.isEmpty else { throw StartFailure("no member of the store is known") }
    var settings = MessageClient.Settings(endpoints: parsed)
    if let directory {
      settings.guardConnect = { StoreGuard.verifyingListeners($0, ofStoreIn: directory + "/store") }
    }
    if let directory, parsed.contains(where: \.isSecure) {
      settings.tls = try StoreCredentials(directory: directory).clientTLS()
    } else {
      settings.callTimeout = .seconds(1)
    }
    if let timeout { (settings.connectTimeout, settings.callTimeout) = (timeout, timeout) }
    client = MessageClient(settings)
  }

  deinit { client.close() }

  /// Without `isLinearizable` a member answers from its local state, even if it has no quorum.
  public func list(isLinearizable: Bool = false) async throws -> MemberList {
    try await list(isLinearizable: isLinearizable, timeout: nil)
  }

  /// - Parameter timeout: nil for the client's default call timeout.
  public func list(isLinearizable: Bool = false, timeout: Duration?) async throws -> MemberList {
    let request = Etcdserverpb_MemberListRequest.with { $0.linearizable = isLinearizable }
    let answer: Etcdserverpb_MemberListResponse
    do { answer = try await client.call("Cluster/MemberList", request, isSafe: true, timeout: timeout) } catch {
      throw StartFailure("cannot list the store's members", cause: error)
    }
    let members = answer.members.map {
      MemberList.Member(id: $0.id, name: $0.name, peerURL: $0.peerUrls.first ?? "", isLearner: $0.isLearner)
    }
    var list: MemberList = MemberList(members, answeredBy: answer.header.memberID)
    list.storeCluster = String(answer.header.clusterID, radix: 16)
    return list
  }

  /// Asks members on other machines at the same time.
  ///
  /// - Returns: the answers of those that belong to this machine's store. A restored one has the same keys.
  public static func lists(at urls: [String], of directory: String) async -> [(url: String, list: MemberList)] {
    let own: String? = MemberData(machine: directory).storeCluster
    let answers: [Task<MemberList, any Error>] = urls.map { url in
      Task { try await StoreMembership(endpoints: [url], directory: directory, timeout: .seconds(2)).list() }
    }
    var lists: [(url: String, list: MemberList)] = []
    for (url, answer) in zip(urls, answers) {
      if let list = try? await answer.value, own == nil || list.storeCluster == own { lists.append((url, list)) }
    }
    return lists
  }

  /// Deletes a key, or all keys that begin with it. A prefix must end with a slash.
  public func delete(_ key: String, isPrefix: Bool) async throws {
    let request = Etcdserverpb_DeleteRangeRequest.with {
      ($0.key, $0.rangeEnd) = (Data(key.utf8), isPrefix ? Data((key.dropLast() + "0").utf8) : Data())
    }
    let _: Etcdserverpb_DeleteRangeResponse = try await client.call(
      "KV/DeleteRange", request, isSafe: true, timeout: Self.slowCall)
  }

  /// What the answering member reports about itself, such as for whom it waits; nil if it has a leader.
  private func leaderlessErrors() async throws -> [String]? {
    let status: Etcdserverpb_StatusResponse = try await client.call(
      "Maintenance/Status", Etcdserverpb_StatusRequest(), isSafe: true)
    return status.leader == 0 ? status.errors.filter { $0 != "etcdserver: no leader" } : nil
  }

  /// Why a machine's store has no leader; nil unless a member says that it has none.
  ///
  /// - Returns: what the members report, each error after its member's name, and the members that don't answer.
  public static func leaderlessReport(directory: String) async -> (errors: [String], silent: [String])? {
    func connect(_ url: String) throws -> StoreMembership {
      try StoreMembership(endpoints: [url], directory: directory, timeout: .seconds(1))
    }
    for endpoint in (try? DataDirectory.lastStoreEndpoints(directory)) ?? [] {
      guard let list = try? await connect(endpoint).list() else { continue }
      let answers: [Task<[String]?, any Error>] = list.members.map { member in
        Task { try await connect(member.probeURL).leaderlessErrors() }
      }
      var (errors, silent): ([String]?, [String]) = (nil, [])
      for (member, answer) in zip(list.members, answers) {
        switch await answer.result {
        case .success(let own?): errors = (errors ?? []) + own.map { "\(member.name): \($0)" }
        case .success(nil): break
        case .failure: silent.append(member.name.isEmpty ? member.host : "\(member.name) at \(member.host)")
        }
      }
      return errors.map { ($0.sorted(), silent.sorted()) }
    }
    return nil
  }

  /// Requests a change once. After an error it may have been made or not.
  public func request(_ change: MemberChange) async throws {
    switch change {
    case .addLearner(let url):
      let request = Etcdserverpb_MemberAddRequest.with { ($0.peerUrls, $0.isLearner) = ([url], true) }
      let _: Etcdserverpb_MemberAddResponse = try await client.call("Cluster/MemberAdd", request)
    case .move(let id, let url):
      let request = Etcdserverpb_MemberUpdateRequest.with { ($0.id, $0.peerUrls) = (id, [url]) }
      let _: Etcdserverpb_MemberUpdateResponse = try await client.call(
        "Cluster/MemberUpdate", request, isSafe: true, timeout: .seconds(10))
    case .remove(let id):
      let _: Etcdserverpb_MemberRemoveResponse = try await client.call(
        "Cluster/MemberRemove", Etcdserverpb_MemberRemoveRequest.with { $0.id = id }, timeout: .seconds(10))
    }
  }

  /// Lists the members and requests the change that `decide` returns, until it returns nil.
  ///
  /// - Parameter directory: the machine's, for asking the members that may be holding a change up.
  /// - Throws: what `decide` throws; the store's last error where one change fails for too long.
  func converge(
    to goal: String, from directory: String, isLinearizable: Bool = false,
    _ decide: (MemberList) throws -> MemberChange?
  ) async throws {
    var deadline = ContinuousClock.now + Self.timeout
    func pause(after error: any Error, needing members: [MemberList.Member] = []) async throws {
      guard .now >= deadline else { return try await Task.sleep(for: .milliseconds(200)) }
      let answering: [String] = await Self.lists(at: members.compactMap(\.clientURL), of: directory).map(\.url)
      let remedies: [String] = members.filter { !$0.name.isEmpty && $0.clientURL.map(answering.contains) == false }
        .map { ". Its member \($0.name) at \($0.host) doesn't answer: start that machine, or, \($0.removalAdvice)" }
      throw StartFailure("the store can't \(goal): \(error)" + remedies.joined()).caused(by: error)
    }
    while true {
      let members: MemberList
      do { members = try await list(isLinearizable: isLinearizable, timeout: Self.slowCall) } catch {
        try await pause(after: error)
        continue
      }
      guard let change = try decide(members) else { return }
      do {
        try await request(change)
        deadline = .now + Self.timeout
      } catch { try await pause(after: error, needing: members.members.filter { change != .remove($0.id) }) }
    }
  }
}
