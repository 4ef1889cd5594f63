import HTTP2

/// The RPCs of the client port, in the order of their numbers.
///
/// To add one:
/// 1. Add a case here, and its row in `definition`.
/// 2. Handle the case in its service's `handle`, such as `Lease/LeaseService.swift`. `LoopContext` lists what a handler
///    can use.
/// 3. If the JSON gateway serves it, add its path to `Gateway/GatewayRoute.swift`.
///
/// Learners refuse a new method and alarms don't stop it, unless `RestrictionCheck` says otherwise. `MethodTableTests`
/// holds the cases to the `.proto` files and to `Docs/Reference/EtcdCompatibility.md`.
enum EtcdMethod: Int, CaseIterable {
  case range, put, deleteRange, txn, compact, rangeStream
  case watch
  case leaseGrant, leaseRevoke, leaseKeepAlive, leaseTimeToLive, leaseLeases
  case memberAdd, memberRemove, memberUpdate, memberList, memberPromote
  case alarm, status, defragment, hash, hashKV, snapshot, moveLeader, downgrade
  case authStatus, authenticate
  case authEnable, authDisable
  case userAdd, userGet, userList, userDelete, userChangePassword, userGrantRole, userRevokeRole
  case roleAdd, roleGet, roleList, roleDelete, roleGrantPermission, roleRevokePermission
  case healthCheck, healthList, healthWatch
  case lock, unlock
  case campaign, proclaim, leader, observe, resign

  private typealias Definition = (service: Service, name: StaticString, shape: Shape, requirement: Requirement)

  // Where etcd's releases differ in what they require, this follows the latest. Older ones required nothing for leases,
  // compaction and the lists of members and alarms, which was a hole (GHSA-q8m4-xhhv-38mg, CVE-2026-33413).
  @inline(__always)
  private var definition: Definition {
    switch self {
    case .range: (.kv, "Range", .unary, .theRequest)
    case .put: (.kv, "Put", .unary, .theRequest)
    case .deleteRange: (.kv, "DeleteRange", .unary, .theRequest)
    case .txn: (.kv, "Txn", .unary, .theRequest)
    // It takes the history from everybody.
    case .compact: (.kv, "Compact", .unary, .logged(byRoot: true))
    case .rangeStream: (.kv, "RangeStream", .serverStream, .theRequest)
    case .watch: (.watch, "Watch", .bidirectional, .theRequest)
    case .leaseGrant: (.lease, "LeaseGrant", .unary, .logged(byRoot: false))
    case .leaseRevoke: (.lease, "LeaseRevoke", .unary, .theRequest)
    case .leaseKeepAlive: (.lease, "LeaseKeepAlive", .bidirectional, .theRequest)
    case .leaseTimeToLive: (.lease, "LeaseTimeToLive", .unary, .user)
    case .leaseLeases: (.lease, "LeaseLeases", .unary, .theRequest)
    case .memberAdd: (.cluster, "MemberAdd", .unary, .root)
    case .memberRemove: (.cluster, "MemberRemove", .unary, .root)
    case .memberUpdate: (.cluster, "MemberUpdate", .unary, .root)
    case .memberList: (.cluster, "MemberList", .unary, .user)
    case .memberPromote: (.cluster, "MemberPromote", .unary, .root)
    // Any user may list alarms; only root raises and clears them.
    case .alarm: (.maintenance, "Alarm", .unary, .theRequest)
    case .status: (.maintenance, "Status", .unary, .user)
    case .defragment: (.maintenance, "Defragment", .unary, .root)
    case .hash: (.maintenance, "Hash", .unary, .root)
    case .hashKV: (.maintenance, "HashKV", .unary, .root)
    case .snapshot: (.maintenance, "Snapshot", .serverStream, .root)
    case .moveLeader: (.maintenance, "MoveLeader", .unary, .root)
    case .downgrade: (.maintenance, "Downgrade", .unary, .root)
    // Clients ask whether they have to log in.
    case .authStatus: (.auth, "AuthStatus", .unary, .nothing)
    case .authenticate: (.auth, "Authenticate", .unary, .nothing)
    // The store authorizes changes when it applies them; `AuthService` authorizes queries.
    case .authEnable: (.auth, "AuthEnable", .unary, .theRequest)
    case .authDisable: (.auth, "AuthDisable", .unary, .theRequest)
    case .userAdd: (.auth, "UserAdd", .unary, .theRequest)
    case .userGet: (.auth, "UserGet", .unary, .theRequest)
    case .userList: (.auth, "UserList", .unary, .theRequest)
    case .userDelete: (.auth, "UserDelete", .unary, .theRequest)
    case .userChangePassword: (.auth, "UserChangePassword", .unary, .theRequest)
    case .userGrantRole: (.auth, "UserGrantRole", .unary, .theRequest)
    case .userRevokeRole: (.auth, "UserRevokeRole", .unary, .theRequest)
    case .roleAdd: (.auth, "RoleAdd", .unary, .theRequest)
    case .roleGet: (.auth, "RoleGet", .unary, .theRequest)
    case .roleList: (.auth, "RoleList", .unary, .theRequest)
    case .roleDelete: (.auth, "RoleDelete", .unary, .theRequest)
    case .roleGrantPermission: (.auth, "RoleGrantPermission", .unary, .theRequest)
    case .roleRevokePermission: (.auth, "RoleRevokePermission", .unary, .theRequest)
    case .healthCheck: (.health, "Check", .unary, .nothing)
    case .healthList: (.health, "List", .unary, .nothing)
    case .healthWatch: (.health, "Watch", .serverStream, .nothing)
    // These are made of KV, Lease and Watch calls, each of which is authorized.
    case .lock: (.lock, "Lock", .unary, .nothing)
    case .unlock: (.lock, "Unlock", .unary, .nothing)
    case .campaign: (.election, "Campaign", .unary, .nothing)
    case .proclaim: (.election, "Proclaim", .unary, .nothing)
    case .leader: (.election, "Leader", .unary, .nothing)
    case .observe: (.election, "Observe", .serverStream, .nothing)
    case .resign: (.election, "Resign", .unary, .nothing)
    }
  }

  var service: Service { definition.service }
  var name: String { definition.name.description }
  var shape: Shape { definition.shape }
  var requirement: Requirement { definition.requirement }
  var path: String { "/\(service.rawValue)/\(name)" }

  /// Whether the connection reports the call's messages one by one. Other calls with many responses come as unary ones.
  var isStreaming: Bool { shape == .bidirectional || self == .healthWatch }

  static let router = GRPCRouter(allCases.map { GRPCRouter.Method($0.path, isStreaming: $0.isStreaming) })

  enum Service: String {
    case kv = "etcdserverpb.KV"
    case watch = "etcdserverpb.Watch"
    case lease = "etcdserverpb.Lease"
    case cluster = "etcdserverpb.Cluster"
    case maintenance = "etcdserverpb.Maintenance"
    case auth = "etcdserverpb.Auth"
    case health = "grpc.health.v1.Health"
    case lock = "v3lockpb.Lock"
    case election = "v3electionpb.Election"
  }

  /// Which side of a call sends more than one message.
  enum Shape: String {
    case unary
    case serverStream = "server_stream"
    case bidirectional = "bidi_stream"
  }

  /// What a caller must be while authentication is on.
  enum Requirement {
    /// Anybody may call it.
    case nothing
    /// The request's content decides, so the service or the store checks.
    case theRequest
    /// A user who has logged in.
    case user
    /// The root user, or one with the root role.
    case root
    /// A user or root, for a command that only the receiving member authorizes. The store applies it for anybody.
    case logged(byRoot: Bool)
  }
}
