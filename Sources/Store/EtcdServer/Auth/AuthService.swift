import EtcdProto
import EtcdWire
import Foundation
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica
import SwiftProtobuf

/// The Auth service: users, roles and logins.
///
/// Changes go through the log, with passwords already hashed. Queries are answered from a linearizable view.
final class AuthService {
  private let context: LoopContext
  private let passwords: PasswordWorker
  private let logins: Logins
  private var responder: Responder { context.responder }

  init(_ context: LoopContext, passwords: PasswordWorker) {
    self.context = context
    self.passwords = passwords
    logins = Logins(context, passwords: passwords)
  }

  func handle(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) throws {
    func change(_ command: AuthCommand) { propose(command, call, caller) }
    func query(_ name: String = "") { answerQuery(about: Array(name.utf8), call, caller) }
    let bytes = Array(message)
    switch call.method {
    case .authEnable: change(.enable)
    case .authDisable: change(.disable)
    case .authStatus: query()
    case .authenticate:
      let request = try Etcdserverpb_AuthenticateRequest(serializedBytes: bytes)
      logins.authenticate(call, name: request.name, password: request.password)
    case .userAdd:
      let request = try Etcdserverpb_AuthUserAddRequest(serializedBytes: bytes)
      let name = Array(request.name.utf8)
      if request.options.noPassword {
        change(.addUser(name: name, passwordHash: [], hasNoPassword: true))
      } else {
        proposeWithHash(of: request.password, or: request.hashedPassword, call, caller) {
          .addUser(name: name, passwordHash: $0, hasNoPassword: false)
        }
      }
    case .userChangePassword:
      let request = try Etcdserverpb_AuthUserChangePasswordRequest(serializedBytes: bytes)
      let name = Array(request.name.utf8)
      proposeWithHash(of: request.password, or: request.hashedPassword, call, caller) {
        .changePassword(name: name, passwordHash: $0)
      }
    case .userDelete:
      let request = try Etcdserverpb_AuthUserDeleteRequest(serializedBytes: bytes)
      change(.deleteUser(name: Array(request.name.utf8)))
    case .userGrantRole:
      let request = try Etcdserverpb_AuthUserGrantRoleRequest(serializedBytes: bytes)
      change(.grantRole(user: Array(request.user.utf8), role: Array(request.role.utf8)))
    case .userRevokeRole:
      let request = try Etcdserverpb_AuthUserRevokeRoleRequest(serializedBytes: bytes)
      change(.revokeRole(user: Array(request.name.utf8), role: Array(request.role.utf8)))
    case .userGet: query(try Etcdserverpb_AuthUserGetRequest(serializedBytes: bytes).name)
    case .userList, .roleList: query()
    case .roleAdd:
      let request = try Etcdserverpb_AuthRoleAddRequest(serializedBytes: bytes)
      change(.addRole(name: Array(request.name.utf8)))
    case .roleGet: query(try Etcdserverpb_AuthRoleGetRequest(serializedBytes: bytes).role)
    case .roleDelete:
      let request = try Etcdserverpb_AuthRoleDeleteRequest(serializedBytes: bytes)
      change(.deleteRole(name: Array(request.role.utf8)))
    case .roleGrantPermission:
      let request = try Etcdserverpb_AuthRoleGrantPermissionRequest(serializedBytes: bytes)
      guard request.hasPerm else {
        responder.fail(call, EtcdError.permissionNotGiven)
        return
      }
      let kind = UInt8(exactly: request.perm.permType.rawValue).flatMap { AuthPermission.Kind(rawValue: $0) }
      guard let kind else {
        responder.fail(call, EtcdError.invalidAuthManagement)
        return
      }
      change(
        .grantPermission(
          role: Array(request.name.utf8),
          AuthPermission(
            kind: kind, key: Array(request.perm.key), rangeEnd: Array(request.perm.rangeEnd))))
    case .roleRevokePermission:
      let request = try Etcdserverpb_AuthRoleRevokePermissionRequest(serializedBytes: bytes)
      change(
        .revokePermission(
          role: Array(request.role.utf8), key: Array(request.key),
          rangeEnd: Array(request.rangeEnd)))
    default: responder.failUnimplemented(call)
    }
  }

  // MARK: Changes

  /// Calls that make users and roles larger.
  private static let growing: Set<EtcdMethod> = [
    .userAdd, .userChangePassword, .userGrantRole, .roleAdd, .roleGrantPermission,
  ]

  private func propose(_ command: AuthCommand, _ call: Call, _ caller: Caller) {
    if Self.growing.contains(call.method), context.front.view.auth.allocatedBytes >= context.settings.maximumAuthBytes {
      return responder.fail(call, EtcdError.noSpace)
    }
    command.encoded().withUnsafeBytes { context.proposals.propose(.auth, body: $0, for: call, caller) }
  }

  /// Hashes a password, then proposes the command with the hash. A client may send a hash instead of a password, to copy
  /// users between clusters.
  private func proposeWithHash(
    of password: String, or givenHash: String, _ call: Call, _ caller: Caller,
    _ command: @escaping @Sendable ([UInt8]) -> AuthCommand
  ) {
    // Hashing is expensive, so the permission is checked first.
    if caller.isChecked {
      do throws(ApplyError) { try context.front.view.authorizeRoot(caller.user) } catch {
        return responder.fail(call, GRPCStatus(error))
      }
    }
    if password.isEmpty, !givenHash.isEmpty {
      guard let decoded = Data(base64Encoded: givenHash), PasswordHash.isHash(Array(decoded)) else {
        return responder.fail(
          call, GRPCStatus(.invalidArgument, "etcdserver: hashedPassword is not a base64-encoded bcrypt hash"))
      }
      return propose(command(Array(decoded)), call, caller)
    }
    let bound = NIOLoopBound((self, call), eventLoop: context.eventLoop)
    let (bytes, cost) = (Array(password.utf8), context.settings.bcryptCost)
    let isTaken = passwords.run(on: context.eventLoop) {
      Result { () throws(PasswordHash.Refusal) in try PasswordHash.make(bytes, cost: cost) }
    } done: { result in
      let (service, call) = bound.value
      guard call.isOpen else { return }
      switch result {
      case .success(let hash): service.propose(command(hash), call, caller)
      case .failure(let refusal):
        let text =
          switch refusal {
          case .tooLong: "bcrypt: password length exceeds 72 bytes"
          case .zeroByte: "bcrypt: password contains a zero byte"
          case .unsupported: "bcrypt: not supported by this system: install libxcrypt"
          }
        service.responder.fail(call, GRPCStatus(.unknown, text))
      }
      service.responder.flush()
    }
    if !isTaken { responder.fail(call, EtcdError.tooManyRequests) }
  }

  // MARK: Queries

  /// - Parameter name: a user's or a role's; empty if the request names none.
  private func answerQuery(about name: [UInt8], _ call: Call, _ caller: Caller) {
    context.replica.linearizableRead(for: call) { [responder] view, term in
      do throws(ApplyError) {
        try Self.authorizeQuery(call.method, about: name, caller.user, view)
        let body = try Self.encodeResponse(call.method, about: name, view.auth)
        responder.respond(call, view.revision, term, body: body)
      } catch {
        responder.fail(call, GRPCStatus(error))
      }
    }
  }

  /// Anybody may ask whether authentication is on, and users may ask about themselves and their roles. All other queries
  /// are root's.
  private static func authorizeQuery(
    _ method: EtcdMethod, about name: [UInt8], _ caller: AuthCaller?, _ view: StoreView
  ) throws(ApplyError) {
    guard view.isAuthEnabled, method != .authStatus else { return }
    do throws(ApplyError) { try view.authorizeRoot(caller) } catch {
      guard let caller else { throw error }
      switch method {
      case .userGet where name == caller.user: break
      case .roleGet where view.auth.user(caller.user)?.roles.contains(name) == true: break
      default: throw error
      }
    }
  }

  private static func encodeResponse(
    _ method: EtcdMethod, about name: [UInt8], _ auth: AuthState
  ) throws(ApplyError) -> [UInt8] {
    var body: [UInt8] = []
    func append(_ items: [[UInt8]]) {
      for item in items { item.withUnsafeBytes { body.append(field: 2, encoded: $0) } }
    }
    switch method {
    case .authStatus:
      body.append(field: 2, bool: auth.isEnabled)
      body.append(field: 3, varint: auth.revision)
    case .userList: append(auth.users.map(\.name))
    case .roleList: append(auth.roles.map(\.name))
    case .userGet:
      guard let user = auth.user(name) else { throw .userNotFound }
      append(user.roles)
    case .roleGet:
      guard let role = auth.role(name) else { throw .roleNotFound }
      append(role.permissions.map { encode($0) })
    default: break
    }
    return body
  }

  private static func encode(_ permission: AuthPermission) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(field: 1, int64: Int64(permission.kind.rawValue))
    permission.key.withUnsafeBytes { bytes.append(field: 2, bytes: $0) }
    permission.rangeEnd.withUnsafeBytes { bytes.append(field: 3, bytes: $0) }
    return bytes
  }
}
