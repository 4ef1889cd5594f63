import EtcdProto
import EtcdWire
import Foundation
import HTTP2
import MVCC
import SwiftProtobuf
import TestKit
import Testing

@testable import EtcdServer

/// Who may call what, with authentication on.
@Suite struct AuthTests {
  static let settings = {
    var settings = EtcdServerSettings()
    settings.bcryptCost = 4
    return settings
  }()

  /// Users root, alice (reads a to c, writes b) and bob (nothing); keys a, b, c; lease 7 on m, which only
  /// root may touch, and lease 8 on ab, which alice may read.
  static func with(
    _ settings: EtcdServerSettings = AuthTests.settings,
    _ body: (World, WireClient) async throws -> Void
  ) async throws {
    try await World.with(settings) { world, client in
      for name in ["root", "alice", "bob"] {
        let _: Etcdserverpb_AuthUserAddResponse = try await client.call(
          "Auth/UserAdd",
          make {
            $0.name = name
            $0.password = "pw-\(name)"
          } as Etcdserverpb_AuthUserAddRequest)
      }
      for role in ["root", "app"] {
        let _: Etcdserverpb_AuthRoleAddResponse = try await client.call(
          "Auth/RoleAdd", make { $0.name = role } as Etcdserverpb_AuthRoleAddRequest)
      }
      for (user, role) in [("root", "root"), ("alice", "app")] {
        let _: Etcdserverpb_AuthUserGrantRoleResponse = try await client.call(
          "Auth/UserGrantRole",
          make {
            $0.user = user
            $0.role = role
          } as Etcdserverpb_AuthUserGrantRoleRequest)
      }
      for (type, key, end) in [
        (Authpb_Permission.TypeEnum.read, "a", "c"), (.write, "b", ""),
      ] {
        let _: Etcdserverpb_AuthRoleGrantPermissionResponse = try await client.call(
          "Auth/RoleGrantPermission",
          make {
            $0.name = "app"
            $0.perm.permType = type
            $0.perm.key = Data(key.utf8)
            $0.perm.rangeEnd = Data(end.utf8)
          } as Etcdserverpb_AuthRoleGrantPermissionRequest)
      }
      for (id, key) in [(Int64(7), "m"), (8, "ab")] {
        let _: Etcdserverpb_LeaseGrantResponse = try await client.call(
          "Lease/LeaseGrant",
          make {
            $0.id = id
            $0.ttl = 60
          } as Etcdserverpb_LeaseGrantRequest)
        try await client.put(key, "1", lease: id)
      }
      for key in ["a", "b", "c"] { try await client.put(key, "1") }
      let _: Etcdserverpb_AuthEnableResponse = try await client.call(
        "Auth/AuthEnable", Etcdserverpb_AuthEnableRequest())
      try await body(world, client)
    }
  }

  static func make<Request: Message>(_ change: (inout Request) -> Void) -> Request {
    var request = Request()
    change(&request)
    return request
  }

  static func logIn(_ client: WireClient, _ name: String) async throws -> String {
    let answer: Etcdserverpb_AuthenticateResponse = try await client.call(
      "Auth/Authenticate",
      make {
        $0.name = name
        $0.password = "pw-\(name)"
      } as Etcdserverpb_AuthenticateRequest)
    return answer.token
  }

  /// One request of every kind, and what each caller gets: nobody, a forged token, bob, alice, root.
  ///
  /// `+` succeeds, `d` permission denied, `e` user name is empty, `t` invalid auth token, `o` a token older than the
  /// users, `-` another error that has nothing to do with rights. An etcd 3.5.30 answers the same, but for what 3.7
  /// changed: anybody may ask for `AuthStatus`, any user for `Status`, and a lease is renewed by who may write its keys.
  static let matrix: [(call: String, outcomes: String, request: any Message & Sendable)] = [
    ("KV/Range", "etd++", range("a")),
    ("KV/Range", "etd++", range("a", "c")),
    ("KV/Range", "etd++", range("a", "c", serializable: true)),
    ("KV/Range", "etdd+", range("a", "d")),
    ("KV/Range", "etdd+", range("c", serializable: true)),
    ("KV/Range", "etdd+", range("a", "\0")),
    ("KV/Range", "etdd+", range("\0", "\0")),
    ("KV/Put", "etdd+", put("a")),
    ("KV/Put", "etd++", put("b")),
    ("KV/Put", "etd++", put("b", previous: true)),
    ("KV/Put", "etdd+", put("b", lease: 7)),
    ("KV/DeleteRange", "etd++", delete("b")),
    ("KV/DeleteRange", "etdd+", delete("b", "b5")),
    ("KV/DeleteRange", "etdd+", delete("x", "\0")),
    ("KV/Txn", "etd++", txn(compare: "a", [.put("b")])),
    ("KV/Txn", "etdd+", txn(compare: "c", [.put("b")])),
    ("KV/Txn", "etdd+", txn(compare: "a", [.put("b")], else: [.put("a")])),
    ("KV/Txn", "etdd+", txn(compare: "a", [.txn([.txn([.range("c")])])])),
    ("KV/Txn", "etdd+", txn(compare: "a", [.txn([.txn([.put("a")])])])),
    ("KV/Txn", "etd++", txn(compare: "a", [.txn([.range("b")])])),
    ("KV/Txn", "etdd+", txn(compare: "c", [.range("b")])),
    ("KV/RangeStream", "etd++", range("a", "c")),
    ("KV/RangeStream", "etdd+", range("a", "d")),
    // The history is everybody's.
    ("KV/Compact", "etdd+", make { $0.revision = 2 } as Etcdserverpb_CompactionRequest),
    ("Lease/LeaseGrant", "et+++", make { $0.ttl = 60 } as Etcdserverpb_LeaseGrantRequest),
    ("Lease/LeaseTimeToLive", "et+++", make { $0.id = 7 } as Etcdserverpb_LeaseTimeToLiveRequest),
    ("Lease/LeaseTimeToLive", "etdd+", keys(of: 7)),
    ("Lease/LeaseTimeToLive", "etd++", keys(of: 8)),
    ("Lease/LeaseLeases", "etdd+", Etcdserverpb_LeaseLeasesRequest()),
    ("Lease/LeaseKeepAlive", "etdd+", make { $0.id = 7 } as Etcdserverpb_LeaseKeepAliveRequest),
    (
      "/v3lockpb.Lock/Lock", "etdd+",
      make {
        $0.name = Data("lock".utf8)
        $0.lease = 7
      } as V3lockpb_LockRequest
    ),
    ("/v3lockpb.Lock/Unlock", "etdd+", make { $0.key = Data("lock/7".utf8) } as V3lockpb_UnlockRequest),
    (
      "/v3electionpb.Election/Campaign", "etdd+",
      make {
        $0.name = Data("x".utf8)
        $0.lease = 7
      } as V3electionpb_CampaignRequest
    ),
    ("/v3electionpb.Election/Leader", "etdd+", make { $0.name = Data("x".utf8) } as V3electionpb_LeaderRequest),
    ("/v3electionpb.Election/Proclaim", "etdd-", make { $0.leader = leader } as V3electionpb_ProclaimRequest),
    ("/v3electionpb.Election/Resign", "etdd+", make { $0.leader = leader } as V3electionpb_ResignRequest),
    ("Lease/LeaseRevoke", "etdd+", make { $0.id = 7 } as Etcdserverpb_LeaseRevokeRequest),
    ("Cluster/MemberList", "et+++", Etcdserverpb_MemberListRequest()),
    (
      "Cluster/MemberAdd", "etdd-",
      make { $0.peerUrls = ["http://127.0.0.1:1"] } as Etcdserverpb_MemberAddRequest
    ),
    (
      "Cluster/MemberUpdate", "etdd-",
      make {
        $0.id = 99
        $0.peerUrls = ["http://127.0.0.1:1"]
      } as Etcdserverpb_MemberUpdateRequest
    ),
    ("Cluster/MemberPromote", "etdd-", make { $0.id = 99 } as Etcdserverpb_MemberPromoteRequest),
    (
      "Cluster/MemberRemove", "etdd-",
      make { $0.id = 99 } as Etcdserverpb_MemberRemoveRequest
    ),
    ("Maintenance/Status", "et+++", Etcdserverpb_StatusRequest()),
    ("Maintenance/Alarm", "et+++", Etcdserverpb_AlarmRequest()),
    (
      "Maintenance/Alarm", "etdd+",
      make { $0.action = .deactivate; $0.alarm = .nospace } as Etcdserverpb_AlarmRequest
    ),
    ("Maintenance/Defragment", "etdd+", Etcdserverpb_DefragmentRequest()),
    ("Maintenance/Hash", "etdd+", Etcdserverpb_HashRequest()),
    ("Maintenance/HashKV", "etdd+", Etcdserverpb_HashKVRequest()),
    ("Maintenance/Snapshot", "etdd-", Etcdserverpb_SnapshotRequest()),
    ("Maintenance/MoveLeader", "etdd-", make { $0.targetID = 99 } as Etcdserverpb_MoveLeaderRequest),
    ("Maintenance/Downgrade", "etdd-", make { $0.action = .cancel } as Etcdserverpb_DowngradeRequest),
    ("/grpc.health.v1.Health/Check", "+++++", Grpc_Health_V1_HealthCheckRequest()),
    ("/grpc.health.v1.Health/List", "+++++", Grpc_Health_V1_HealthListRequest()),
    ("Auth/AuthStatus", "+++++", Etcdserverpb_AuthStatusRequest()),
    (
      "Auth/Authenticate", "+++++",
      make {
        $0.name = "bob"
        $0.password = "pw-bob"
      } as Etcdserverpb_AuthenticateRequest
    ),
    ("Auth/UserList", "etdd+", Etcdserverpb_AuthUserListRequest()),
    ("Auth/RoleList", "etdd+", Etcdserverpb_AuthRoleListRequest()),
    ("Auth/UserGet", "etd++", make { $0.name = "alice" } as Etcdserverpb_AuthUserGetRequest),
    ("Auth/UserGet", "etdd+", make { $0.name = "root" } as Etcdserverpb_AuthUserGetRequest),
    ("Auth/RoleGet", "etd++", make { $0.role = "app" } as Etcdserverpb_AuthRoleGetRequest),
    (
      "Auth/UserChangePassword", "etdd-",
      make { $0.name = "nosuch" } as Etcdserverpb_AuthUserChangePasswordRequest
    ),
    (
      "Auth/UserAdd", "etdd-",
      make { $0.name = "alice"; $0.password = "x" } as Etcdserverpb_AuthUserAddRequest
    ),
    ("Auth/RoleAdd", "etdd-", make { $0.name = "app" } as Etcdserverpb_AuthRoleAddRequest),
    (
      "Auth/RoleDelete", "etdd-",
      make { $0.role = "root" } as Etcdserverpb_AuthRoleDeleteRequest
    ),
    ("Auth/UserDelete", "etdd-", make { $0.name = "nosuch" } as Etcdserverpb_AuthUserDeleteRequest),
    (
      "Auth/UserGrantRole", "etdd-",
      make {
        $0.user = "bob"
        $0.role = "nosuch"
      } as Etcdserverpb_AuthUserGrantRoleRequest
    ),
    (
      "Auth/UserRevokeRole", "etdd-",
      make {
        $0.name = "bob"
        $0.role = "nosuch"
      } as Etcdserverpb_AuthUserRevokeRoleRequest
    ),
    (
      "Auth/RoleGrantPermission", "etdd-",
      make {
        $0.name = "nosuch"
        $0.perm.key = Data("a".utf8)
      } as Etcdserverpb_AuthRoleGrantPermissionRequest
    ),
    (
      "Auth/RoleRevokePermission", "etdd-",
      make {
        $0.role = "nosuch"
        $0.key = Data("a".utf8)
      } as Etcdserverpb_AuthRoleRevokePermissionRequest
    ),
    ("Auth/AuthEnable", "etdd+", Etcdserverpb_AuthEnableRequest()),
    ("Auth/AuthDisable", "etdd+", Etcdserverpb_AuthDisableRequest()),
  ]

  private static let leader: V3electionpb_LeaderKey = make {
    $0.name = Data("x".utf8)
    $0.key = Data("x/none".utf8)
  }

  /// Calls that never end by themselves. Each watch is asked for its rights, see `watches`.
  private static let endless: [EtcdMethod] = [.watch, .observe, .healthWatch]

  @Test("The table above has every call")
  func everyCall() {
    let listed = Set(Self.matrix.map { Self.path($0.call) })
    #expect(listed == Set(EtcdMethod.allCases.filter { !Self.endless.contains($0) }.map(\.path)))
  }

  private static func path(_ call: String) -> String { call.hasPrefix("/") ? call : "/etcdserverpb." + call }

  @Test("Every call by every kind of caller")
  func permissionMatrix() async throws {
    try await Self.with { _, client in
      var tokens: [String?] = [nil, "forged.1"]
      for name in ["bob", "alice", "root"] { tokens.append(try await Self.logIn(client, name)) }
      for (call, expected, request) in Self.matrix {
        var outcomes = ""
        for token in tokens { outcomes += await outcome(client, call, request, token) }
        #expect(outcomes == expected, "\(call) \(request)")
      }
    }
  }

  @Test("A change of roles that overtakes a lease grant doesn't refuse it")
  func grantsAmongChanges() async throws {
    try await Self.with { _, client in
      let (root, alice) = (try await Self.logIn(client, "root"), try await Self.logIn(client, "alice"))
      let outcomes = await withTaskGroup(of: String.self) { group in
        for number in 0..<50 {
          let role = Self.make { $0.name = "role-\(number)" } as Etcdserverpb_AuthRoleAddRequest
          group.addTask { await outcome(client, "Auth/RoleAdd", role, root) }
          group.addTask { await outcome(client, "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest(), alice) }
        }
        return await group.reduce("", +)
      }
      #expect(outcomes == String(repeating: "+", count: 100))
    }
  }

  private func outcome(
    _ client: WireClient, _ call: String, _ request: any Message & Sendable, _ token: String?
  ) async -> String {
    do {
      let metadata = token.map { [HeaderField("token", $0)] } ?? []
      let stream = try await client.open(Self.path(call), metadata: metadata)
      try await stream.send(request)
      try await stream.endSending()
      for try await _ in stream.messages {}
      return "+"
    } catch let status as GRPCStatus {
      switch EtcdError(text: status.message) {
      case .permissionDenied: return "d"
      case .userEmpty: return "e"
      case .invalidAuthToken: return "t"
      case .oldAuthRevision: return "o"
      default: return "-"
      }
    } catch { return "?" }
  }

  @Test("A watch is refused where its keys may not be read, and its stream stays open")
  func watches() async throws {
    try await Self.with { _, client in
      let token = try await Self.logIn(client, "alice")
      let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
      var watch = try await WatchCall(client, metadata: [HeaderField("token", token)])
      for (key, end, isAllowed) in [
        ("a", "", true), ("a", "c", true), ("c", "", false), ("a", "\0", false),
        ("", "\0", false), ("b", "d", false),
      ] {
        try await watch.create(key, end)
        let answer = try await watch.next()
        #expect(answer.created && answer.canceled == !isAllowed, "\(key) \(end)")
        #expect(answer.cancelReason == (isAllowed ? "" : denied), "\(key) \(end)")
        #expect(isAllowed || answer.watchID == -1)
      }
      var anonymous = try await WatchCall(client)
      try await anonymous.create("a")
      #expect(
        try await anonymous.next().cancelReason
          == "rpc error: code = InvalidArgument desc = etcdserver: user name is empty")
      var forged = try await WatchCall(client, metadata: [HeaderField("token", "x.1")])
      try await forged.create("a")
      #expect(
        try await forged.next().cancelReason
          == "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token")
    }
  }

  @Test("A permission of a kind that nobody knows is none to read", arguments: [-1, 3, 256])
  func unknownPermission(kind: Int) async throws {
    try await World.with { _, client in
      let request = Self.make {
        $0.name = "app"
        $0.perm.permType = .UNRECOGNIZED(kind)
        $0.perm.key = Data("k".utf8)
      } as Etcdserverpb_AuthRoleGrantPermissionRequest
      await #expect(throws: GRPCStatus(.invalidArgument, EtcdError.invalidAuthManagement.text)) {
        let _: Etcdserverpb_AuthRoleGrantPermissionResponse = try await client.call(
          "Auth/RoleGrantPermission", request)
      }
    }
  }

  @Test("A lease is renewed by who may write its keys")
  func keepAlive() async throws {
    try await Self.with { _, client in
      let message = Self.make { $0.id = 7 } as Etcdserverpb_LeaseKeepAliveRequest
      for (name, error) in [("root", nil), ("alice", EtcdError.permissionDenied)] {
        let token = try await Self.logIn(client, name)
        let stream = try await client.open(
          "/etcdserverpb.Lease/LeaseKeepAlive", metadata: [HeaderField("token", token)])
        try await stream.send(message)
        var answers = stream.messages.makeAsyncIterator()
        do {
          let answer = try await answers.next()
          #expect(error == nil && answer != nil, "\(name)")
        } catch let status as GRPCStatus {
          #expect(status.message == error?.text, "\(name)")
        }
        try await stream.cancel()
      }
    }
  }

  @Test("Passwords: wrong ones, none, changed ones; a change voids the user's tokens")
  func passwords() async throws {
    try await Self.with { _, client in
      let wrong = Self.make {
        $0.name = "alice"
        $0.password = "nonsense"
      } as Etcdserverpb_AuthenticateRequest
      await #expect(throws: GRPCStatus(.invalidArgument, EtcdError.authenticationFailed.text)) {
        let _: Etcdserverpb_AuthenticateResponse = try await client.call("Auth/Authenticate", wrong)
      }
      let alice = try await Self.logIn(client, "alice")
      let root = [HeaderField("token", try await Self.logIn(client, "root"))]
      #expect(await outcome(client, "KV/Range", Self.range("a"), alice) == "+")
      // A hash of "other", made by another bcrypt, that the client brings along.
      let copied = Self.make {
        $0.name = "alice"
        $0.hashedPassword = Data(
          "$2b$04$abcdefghijklmnopqrstuu0HtfOlPbTiymk5tcV.3TsFPDd3SYZqu".utf8
        ).base64EncodedString()
      } as Etcdserverpb_AuthUserChangePasswordRequest
      let call = try await client.open("/etcdserverpb.Auth/UserChangePassword", metadata: root)
      try await call.send(copied)
      try await call.endSending()
      for try await _ in call.messages {}
      #expect(await outcome(client, "KV/Range", Self.range("a"), alice) == "t")
      let answer: Etcdserverpb_AuthenticateResponse = try await client.call(
        "Auth/Authenticate",
        Self.make {
          $0.name = "alice"
          $0.password = "other"
        } as Etcdserverpb_AuthenticateRequest)
      #expect(await outcome(client, "KV/Range", Self.range("a"), answer.token) == "+")
    }
  }

  @Test("A login that ends while a read waits for the others has ended for the read, too")
  func loggedOutMeanwhile() async throws {
    try await Self.with { world, client in
      let alice = try await Self.logIn(client, "alice")
      let root = [HeaderField("token", try await Self.logIn(client, "root"))]
      world.front.holdReads()
      async let read = outcome(client, "KV/Range", Self.range("a"), alice)
      while world.front.heldReads == 0 { try await Task.sleep(for: .milliseconds(5)) }
      let deletion = try await client.open("/etcdserverpb.Auth/UserDelete", metadata: root)
      try await deletion.send(Self.make { $0.name = "alice" } as Etcdserverpb_AuthUserDeleteRequest)
      try await deletion.endSending()
      for try await _ in deletion.messages {}
      world.front.releaseReads()
      #expect(await read == "t")
    }
  }

  @Test(
    "The authorization header serves as well as gRPC's token, with the scheme that others put before it or without",
    arguments: [
      ("authorization", ""), ("authorization", "Bearer "), ("authorization", "bearer  "), ("token", "Bearer "),
    ])
  func authorizationHeader(name: String, scheme: String) async throws {
    try await Self.with { _, client in
      let token = try await Self.logIn(client, "alice")
      let call = try await client.open(
        "/etcdserverpb.KV/Range", metadata: [HeaderField(name, scheme + token)])
      try await call.send(Self.range("a"))
      try await call.endSending()
      for try await message in call.messages {
        #expect(try Etcdserverpb_RangeResponse(serializedBytes: message).count == 1)
      }
    }
  }

  static let rsa = "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048"

  @Test(
    "A signed token is valid from its nbf on",
    arguments: [("999", true), ("1000", true), ("1000.5", false), ("4600", false), ("\"soon\"", false)])
  func notBefore(value: String, isValid: Bool) {
    let claims = Data(#"{"username":"alice","revision":7,"exp":9000,"nbf":\#(value)}"#.utf8)
    let caller = JSONWebTokens.caller(inClaims: claims, now: Date(timeIntervalSince1970: 1_000))
    #expect((caller != nil) == isValid)
  }

  /// What alice's and root's signed tokens are still good for after a change of roles: `o` is a token too old.
  static let afterAChange: [(call: String, outcomes: String, request: any Message & Sendable)] = [
    ("KV/Range", "oo", range("a")),
    ("KV/Range", "oo", range("a", serializable: true)),
    ("KV/Txn", "oo", txn(compare: "a", [.range("b")])),
    ("KV/Put", "oo", put("b")),
    ("KV/DeleteRange", "oo", delete("b")),
    ("Lease/LeaseGrant", "++", make { $0.ttl = 60 } as Etcdserverpb_LeaseGrantRequest),
    ("Lease/LeaseTimeToLive", "++", make { $0.id = 8 } as Etcdserverpb_LeaseTimeToLiveRequest),
    ("Lease/LeaseTimeToLive", "o+", keys(of: 8)),
    ("Lease/LeaseKeepAlive", "o+", make { $0.id = 8 } as Etcdserverpb_LeaseKeepAliveRequest),
    ("Lease/LeaseRevoke", "o+", make { $0.id = 8 } as Etcdserverpb_LeaseRevokeRequest),
    ("Cluster/MemberList", "++", Etcdserverpb_MemberListRequest()),
    ("Maintenance/Alarm", "++", Etcdserverpb_AlarmRequest()),
    ("Auth/UserGet", "++", make { $0.name = "alice" } as Etcdserverpb_AuthUserGetRequest),
    ("Auth/UserList", "d+", Etcdserverpb_AuthUserListRequest()),
    ("KV/Compact", "d+", make { $0.revision = 2 } as Etcdserverpb_CompactionRequest),
  ]

  @Test("Signed tokens: a forged signature, a stale revision")
  func signedTokens() async throws {
    let folder = FileManager.default.temporaryDirectory.appending(path: "jwt-\(UUID())")
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(at: folder) }
    let secret = folder.appending(path: "secret").path
    try Data("a secret of thirty-two bytes or so".utf8).write(to: URL(filePath: secret))
    var settings = Self.settings
    settings.authTokens = try AuthTokenSettings(
      flag: "jwt,sign-method=HS256,priv-key=\(secret),ttl=1m")
    try await Self.with(settings) { _, client in
      let token = try await Self.logIn(client, "alice")
      #expect(token.split(separator: ".").count == 3)
      #expect(await outcome(client, "KV/Range", Self.range("a"), token) == "+")
      #expect(await outcome(client, "KV/Put", Self.put("b"), token) == "+")
      #expect(await outcome(client, "KV/Put", Self.put("a"), token) == "d")
      let forged = token.dropLast(2) + (token.hasSuffix("AA") ? "BB" : "AA")
      #expect(await outcome(client, "KV/Range", Self.range("a"), String(forged)) == "t")
      // Any change of the users outdates it where rights on keys are looked at. Root is exempt only for leases.
      let root = try await Self.logIn(client, "root")
      #expect(
        await outcome(
          client, "Auth/RoleAdd", Self.make { $0.name = "new" } as Etcdserverpb_AuthRoleAddRequest,
          root) == "+")
      for (call, expected, request) in Self.afterAChange {
        let outcomes = await outcome(client, call, request, token) + outcome(client, call, request, root)
        #expect(outcomes == expected, "\(call) \(request)")
      }
    }
    for flag in ["jwt", "jwt,sign-method=XX", "jwt,sign-method=HS256", "pam", "jwt,x"] {
      #expect(throws: AuthTokenError.self, "\(flag)") { try AuthTokenSettings(flag: flag) }
    }
  }
}

// MARK: - Requests

extension AuthTests {
  static func range(
    _ key: String, _ end: String = "", serializable: Bool = false
  ) -> Etcdserverpb_RangeRequest {
    make {
      $0.key = Data(key.utf8)
      $0.rangeEnd = Data(end.utf8)
      $0.serializable = serializable
    }
  }

  static func put(
    _ key: String, lease: Int64 = 0, previous: Bool = false
  ) -> Etcdserverpb_PutRequest {
    make {
      $0.key = Data(key.utf8)
      $0.lease = lease
      $0.prevKv = previous
    }
  }

  static func keys(of lease: Int64) -> Etcdserverpb_LeaseTimeToLiveRequest {
    make {
      $0.id = lease
      $0.keys = true
    }
  }

  static func delete(_ key: String, _ end: String = "") -> Etcdserverpb_DeleteRangeRequest {
    make {
      $0.key = Data(key.utf8)
      $0.rangeEnd = Data(end.utf8)
    }
  }

  indirect enum Operation {
    case put(String)
    case range(String)
    case txn([Operation])

    var request: Etcdserverpb_RequestOp {
      AuthTests.make {
        switch self {
        case .put(let key): $0.requestPut = AuthTests.put(key)
        case .range(let key): $0.requestRange = AuthTests.range(key)
        case .txn(let operations):
          // In the branch that isn't taken, which counts as well.
          $0.requestTxn.failure = operations.map(\.request)
        }
      }
    }
  }

  static func txn(
    compare: String, _ success: [Operation], else failure: [Operation] = []
  ) -> Etcdserverpb_TxnRequest {
    make {
      var predicate = Etcdserverpb_Compare()
      predicate.key = Data(compare.utf8)
      predicate.target = .version
      predicate.result = .greater
      $0.compare = [predicate]
      $0.success = success.map(\.request)
      $0.failure = failure.map(\.request)
    }
  }
}
