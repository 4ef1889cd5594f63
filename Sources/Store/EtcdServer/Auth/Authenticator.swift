import EtcdWire
import Foundation
import HTTP2
import MVCC
import Primitives
import Replica

/// Finds out who makes a call while authentication is on.
///
/// A call's credential is its `token` or `authorization` header or, with `--client-cert-auth`, the common name of the
/// connection's certificate. The user is identified before the request is decoded. Permissions are checked later, against
/// the state that answers the request:
///
///     unary call ─▶ who? ─┬─▶ write ─▶ the command carries user and auth revision ─▶ Store.apply checks
///                         ├─▶ read ──▶ the view that answers checks
///                         └─▶ administration ─▶ the published view checks
///
/// A token may arrive before its login does, if the client logged in at another member and this one lags behind. A simple
/// token ends with the log index of its login. Such a call waits for one linearizable read and is identified again.
final class Authenticator {
  private let front: any ReplicaFront
  private let settings: EtcdServerSettings
  private let responder: Responder
  private let replica: ReplicaRequests
  private let credentials = CredentialTable()

  init(front: any ReplicaFront, settings: EtcdServerSettings, responder: Responder, replica: ReplicaRequests) {
    self.front = front
    self.settings = settings
    self.responder = responder
    self.replica = replica
  }

  // MARK: Credentials

  /// The number by which a call's stream refers to the token in `header`; zero while authentication is off.
  func number(of header: UnsafeRawBufferPointer) -> UInt32 {
    front.isAuthEnabled ? credentials.number(of: Self.token(in: header)) : 0
  }

  /// Keeps the credential of a long-running call from being evicted.
  func holdCredential(of call: Call) -> CredentialTable.Hold {
    credentials.hold(call.connection.credential(of: call.stream))
  }

  /// The token that a header carries: alone, as etcd's clients send it, or as `Bearer TOKEN` (RFC 6750).
  private static func token(in credential: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    let scheme = Array("bearer ".utf8)
    // Upper and lower case differ in one bit, which the space has as well.
    guard credential.count > scheme.count, zip(credential, scheme).allSatisfy({ $0 | 0x20 == $1 }) else {
      return credential
    }
    return UnsafeRawBufferPointer(rebasing: credential[scheme.count...].drop { $0 == 0x20 })
  }

  // MARK: Identifying

  func identify(_ connection: GRPCServerConnection, _ credential: UInt32) -> Identity {
    if credential == 0 {
      // As in etcd a token counts first, and an invalid one isn't made good by a certificate.
      guard settings.namesUsersByCertificate, let name = connection.peerName, !name.isEmpty else {
        return .nobody
      }
      return .user(AuthCaller(user: name, revision: nil))
    }
    guard let entry = credentials[credential] else { return .invalid }
    switch settings.authTokens {
    case .simple: return identify(token: entry.credential)
    case .jwt(let tokens):
      let now = Date()
      if let verified = entry.verified, verified.expires > now { return .user(verified.caller) }
      guard let verified = tokens.verify(entry.credential, now: now) else { return .invalid }
      credentials[credential]?.verified = verified
      return .user(verified.caller)
    }
  }

  private func identify(token: [UInt8]) -> Identity {
    if let user = front.tokens.user(of: token, now: .now) {
      return .user(AuthCaller(user: user, revision: nil))
    }
    guard let dot = token.lastIndex(of: UInt8(ascii: ".")),
      let index = UInt64(String(decoding: token[(dot + 1)...], as: UTF8.self)),
      index > front.view.appliedIndex.rawValue
    else { return .invalid }
    return .unknownYet
  }

  /// Whether a token that was valid when its call came is invalid now.
  func isRevoked(_ caller: Caller, _ connection: GRPCServerConnection) -> Bool {
    guard caller.credential != 0, case .invalid = identify(connection, caller.credential) else { return false }
    return true
  }

  /// For a request whose identity is `.unknownYet`: waits until this member has caught up, and identifies it again.
  func awaitLogin(
    _ call: Call, _ credential: UInt32, _ message: UnsafeRawBufferPointer,
    then: @escaping (UnsafeRawBufferPointer, Identity) -> Void
  ) {
    let held = Array(message)
    replica.linearizableRead(for: call) { [unowned self] _, _ in
      guard call.isOpen else { return }
      let identity = identify(call.connection, credential)
      held.withUnsafeBytes { then($0, identity) }
    }
  }

  // MARK: Admitting

  /// Checks an identity against the method's `requirement`. If it falls short, fails the call and returns nil.
  func admit(_ call: Call, as identity: Identity, _ credential: UInt32) -> Caller? {
    guard identity.isValid else {
      responder.fail(call, EtcdError.invalidAuthToken)
      return nil
    }
    var user = identity.user
    do throws(ApplyError) {
      switch call.method.requirement {
      case .nothing, .theRequest: break
      case .user: try front.view.authorizeUser(user)
      case .root: try front.view.authorizeRoot(user)
      case .logged(let isRoot):
        let view = front.view
        if isRoot { try view.authorizeRoot(user) } else { try view.authorizeUser(user) }
        // The store checks no permission for these. It only refuses them if users or roles have changed since.
        user?.revision = view.auth.revision
      }
    } catch {
      responder.fail(call, GRPCStatus(error))
      return nil
    }
    return Caller(user: user, credential: credential, isChecked: true)
  }
}
