import Linux
import PeerTransport
import Persistence
import Primitives
import Replica

/// Who a member is and whom it starts with: founder of a new cluster, newcomer in a running one, or one that comes
/// back.
struct StoreOrigin: Sendable {
  var identity: ClusterIdentity
  /// The members that the cluster is founded with, or has when this one joins. Of no effect on one that
  /// comes back.
  var members: [ClusterMember]
  var isJoining = false
  /// This member as its founding snapshot lists it, if the cluster's ID shows that it had no fellow founders.
  var soleFounder: ClusterMember?

  /// Finds out from the flags, the data directory and, for a newcomer, the running cluster.
  static func find(
    for given: StoreConfiguration, security: PeerNetwork.Security?, admission: PeerNetwork.Admission? = nil
  ) async throws -> StoreOrigin {
    var configuration = given
    // The data says who a member is, as in etcd. The flags may name members that left or came since, or where it was then.
    if let owner = try owner(of: configuration) {
      var origin: StoreOrigin = StoreOrigin(identity: owner, members: StoreIdentity.members(of: configuration))
      if StoreIdentity.clusterID(members: [owner.member]) == owner.cluster {
        origin.soleFounder = ClusterMember(
          id: owner.member, name: "", peerURLs: configuration.ownPeerURLs.sorted(), clientURLs: [])
      }
      return origin
    }
    if let discovery = configuration.discovery {
      configuration.initialCluster = try discovery.cluster(
        name: configuration.name, ownURLs: configuration.initialCluster[0].urls)
    }
    let founders = StoreIdentity.members(of: configuration)
    let ownURLs = configuration.ownPeerURLs
    let founded = StoreOrigin(
      identity: ClusterIdentity(
        cluster: StoreIdentity.clusterID(members: founders.map(\.id)),
        member: StoreIdentity.memberID(peerURLs: ownURLs, token: configuration.clusterToken)),
      members: founders)
    guard configuration.joinsExisting else {
      try await checkIsNew(founded.identity.member, configuration, security)
      try await checkNobodyCalls(founded, configuration, security, admission)
      return founded
    }
    return try await join(configuration, ownURLs, security)
  }

  /// Refuses to found a cluster that runs already and has seen this member: its data is gone, and with it votes and entries
  /// that the others count on. Those that don't answer are about to be founders, too.
  private static func checkIsNew(
    _ own: NodeID, _ configuration: StoreConfiguration, _ security: PeerNetwork.Security?
  ) async throws {
    // A proxy in front of a member that isn't listening yet may accept and stay silent, so the wait is as short as
    // etcd's.
    let timeout: Duration = max(configuration.replica.electionTimeout, .seconds(1))
    for roster in await PeerInquiry.askAll(configuration.otherPeerURLs, security: security, timeout: timeout) {
      let known = roster.members.first { $0.id == own }
      guard roster.removed.contains(own) || known?.name.isEmpty == false else { continue }
      throw StartFailure(
        "member \(own) has already been bootstrapped, but the data directory \(configuration.dataDirectory) is "
          + "empty; remove the member and add it again")
    }
  }

  /// Refuses to found a cluster alone that has grown since these flags were written.
  private static func checkNobodyCalls(
    _ origin: StoreOrigin, _ configuration: StoreConfiguration, _ security: PeerNetwork.Security?,
    _ admission: PeerNetwork.Admission?
  ) async throws {
    // A wiped machine of `martlet up` has a new CA, so no former peer can reach its member.
    guard origin.members.count == 1, !Supervision.isSupervised else { return }
    var settings: PeerNetwork.Settings = PeerNetwork.Settings(
      cluster: origin.identity.cluster, member: origin.identity.member,
      listen: configuration.listenPeers.map { ($0.host, $0.port) }, roster: ClusterRoster(members: origin.members),
      security: security)
    settings.admission = admission
    guard let (peer, urls) = await FormerPeers.awaitCall(settings) else { return }
    throw StartFailure(
      "member \(origin.identity.member) has already been bootstrapped, but the data directory "
        + "\(configuration.dataDirectory) is empty: its peer \(peer) calls from \(urls.first ?? "an unknown URL"). Remove "
        + "the member with 'etcdctl member remove', add it again, and start it with --initial-cluster-state existing")
  }

  /// Refuses a data directory that belongs to another member of the same cluster. Two processes with one member ID
  /// would vote twice.
  ///
  /// - Returns: a warning if the flags match another member's address, but not its name.
  static func checkOwner(
    _ owner: NodeID, among members: [ClusterMember], _ configuration: StoreConfiguration
  ) throws -> String? {
    let urls: Set<String> = Set(configuration.ownPeerURLs)
    guard let own = members.first(where: { $0.id == owner }), urls.isDisjoint(with: own.peerURLs),
      let other = members.first(where: { !urls.isDisjoint(with: $0.peerURLs) })
    else { return nil }
    let text: String =
      "the data directory \(configuration.dataDirectory) belongs to member \(own.id) ('\(own.name)'), but the peer "
      + "URLs are those of member \(other.id) ('\(other.name)')"
    guard other.name == configuration.name else { return text }
    throw StartFailure(
      "\(text). A copy of another member's directory can't replace a member's own: give this member its own directory, "
        + "or if that is lost, remove the member with 'etcdctl member remove' and add it again with a new directory")
  }

  private static func owner(of configuration: StoreConfiguration) throws -> ClusterIdentity? {
    do {
      return try RecoveredReplica.owner(
        of: configuration.dataDirectory, logDirectory: configuration.logDirectory,
        fileSystem: LinuxFileSystem())
    } catch {
      throw StartFailure(cause: error)
    }
  }

  /// Asks the members that `--initial-cluster` names besides this one, and finds this one among them.
  private static func join(
    _ configuration: StoreConfiguration, _ ownURLs: [String], _ security: PeerNetwork.Security?
  ) async throws -> StoreOrigin {
    let others: [String] = configuration.otherPeerURLs
    guard !others.isEmpty else {
      throw UsageFailure(
        "--initial-cluster-state is 'existing', but --initial-cluster names no member besides this one; "
          + "give the list that 'etcdctl member add' printed")
    }
    let cluster: UInt64
    let roster: ClusterRoster
    do {
      (cluster, roster) = try await PeerInquiry.ask(others, security: security)
    } catch {
      throw StartFailure(
        "cannot join the cluster: \(error). Start those members, or give their present URLs in --initial-cluster. If "
          + "this member has run before and lost its data, remove the member and add it again"
      ).caused(by: error)
    }
    let members = try match(configuration.initialCluster, to: roster.members)
    if let refusal = configuration.replica.levels.refusal(of: roster.level) {
      throw StartFailure("cannot join the cluster: \(refusal)")
    }
    guard let own = members[configuration.name] else {
      throw StartFailure(
        "cannot join the cluster: it has no member with the peer URLs "
          + "\(ownURLs.joined(separator: ",")); add it first: etcdctl member add")
    }
    guard own.name.isEmpty else {
      throw StartFailure(
        "cannot join the cluster: member \(own.id) has been started before, as '\(own.name)', but the data "
          + "directory \(configuration.dataDirectory) is empty; remove the member and add it again")
    }
    return StoreOrigin(
      identity: ClusterIdentity(cluster: cluster, member: own.id), members: roster.members,
      isJoining: true)
  }

  /// The cluster's members by the names that `--initial-cluster` gives them. Blocks while it resolves host names.
  private static func match(
    _ named: [StoreConfiguration.PeerAddress], to members: [ClusterMember]
  ) throws -> [String: ClusterMember] {
    guard named.count == members.count else {
      throw StartFailure(
        "cannot join the cluster: --initial-cluster names \(named.count) members, the cluster has "
          + "\(members.count): member count is unequal. Give the list that 'etcdctl member add' printed; if this member "
          + "is missing in 'etcdctl member list', add it first")
    }
    var matched: [String: ClusterMember] = [:]
    // Equal URLs first: the names of several members may lead to one address.
    for entry in named {
      matched[entry.name] = members.first { $0.peerURLs.sorted() == entry.urls.map(\.url).sorted() }
    }
    for member in members where !matched.values.contains(member) {
      let urls = member.peerURLs.compactMap { try? Endpoint($0, flag: "") }
      guard let entry = named.first(where: { matched[$0.name] == nil && Endpoint.areEquivalent($0.urls, urls) }) else {
        throw StartFailure(
          "cannot join the cluster: its member \(member.id) has the peer URLs "
            + "\(member.peerURLs.joined(separator: ",")), which --initial-cluster does not name. Give the list that "
            + "'etcdctl member add' printed; if this member has lost its data, remove the member and add it again")
      }
      matched[entry.name] = member
    }
    return matched
  }
}
