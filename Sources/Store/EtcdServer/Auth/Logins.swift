import EtcdWire
import Foundation
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica

/// Auth.Authenticate: checks a password against the newest users, and issues a token.
///
/// This member signs a JWT by itself. A simple token goes through the log, so that every member knows it.
final class Logins {
  private struct Login {
    let name: [UInt8]
    let password: [UInt8]
    var attemptsLeft = EtcdServerLimits.loginAttempts
    /// The stored hash that the password has matched.
    var matchedHash: [UInt8]?
  }

  private let context: LoopContext
  private let passwords: PasswordWorker
  private var responder: Responder { context.responder }

  init(_ context: LoopContext, passwords: PasswordWorker) {
    self.context = context
    self.passwords = passwords
  }

  func authenticate(_ call: Call, name: String, password: String) {
    let login = Login(name: Array(name.utf8), password: Array(password.utf8))
    context.replica.linearizableRead(for: call) { [unowned self] view, _ in checkPassword(login, call, view.auth) }
  }

  private func checkPassword(_ login: Login, _ call: Call, _ auth: AuthState) {
    guard auth.isEnabled else { return responder.fail(call, EtcdError.authNotEnabled) }
    guard let user = auth.user(login.name) else { return responder.fail(call, EtcdError.authenticationFailed) }
    if user.hasNoPassword {
      return responder.fail(
        call, GRPCStatus(.unknown, "auth: authentication failed, password was given for no password user"))
    }
    // On a retry, skip hashing if the stored hash is unchanged. Hashing takes so long that another user change could
    // invalidate this attempt too.
    if login.matchedHash == user.passwordHash { return issueToken(login, call, authRevision: auth.revision) }
    let bound = NIOLoopBound((self, call), eventLoop: context.eventLoop)
    let isTaken = passwords.run(on: context.eventLoop) {
      PasswordHash.matches(login.password, user.passwordHash)
    } done: { matches in
      let (logins, call) = bound.value
      guard call.isOpen else { return }
      if matches {
        var login: Login = login
        login.matchedHash = user.passwordHash
        logins.issueToken(login, call, authRevision: auth.revision)
      } else {
        logins.responder.fail(call, EtcdError.authenticationFailed)
      }
      logins.responder.flush()
    }
    if !isTaken { responder.fail(call, EtcdError.tooManyRequests) }
  }

  /// - Parameter authRevision: the auth revision at which the password was verified.
  private func issueToken(_ login: Login, _ call: Call, authRevision: UInt64) {
    guard case .jwt(let tokens) = context.settings.authTokens else {
      return proposeSimpleToken(login, call, authRevision: authRevision)
    }
    guard let token = tokens.sign(user: login.name, revision: authRevision, now: Date()) else {
      return responder.fail(call, GRPCStatus(.unknown, "auth: this member has no key to sign tokens with"))
    }
    var body: [UInt8] = []
    token.withUnsafeBytes { body.append(field: 2, bytes: $0) }
    responder.respond(call, context.front.view.revision, context.front.term, body: body)
  }

  private func proposeSimpleToken(_ login: Login, _ call: Call, authRevision: UInt64) {
    let command = AuthCommand.authenticate(user: login.name, tokenPrefix: Self.tokenPrefix(), revision: authRevision)
    command.encoded().withUnsafeBytes { body in
      context.proposals.propose(.auth, body: body, for: call, .unchecked) { [unowned self] result, _ in
        guard case .error(.oldAuthRevision) = result.body else { return false }
        retry(login, call)
        return true
      }
    }
  }

  /// Users changed between the password check and the command, so the password is checked again.
  private func retry(_ login: Login, _ call: Call) {
    var login = login
    login.attemptsLeft -= 1
    guard login.attemptsLeft > 0 else { return responder.fail(call, EtcdError.oldAuthRevision) }
    checkPassword(login, call, context.front.view.auth)
  }

  /// Sixteen random alphanumeric characters (95 bits). etcd's tokens have a prefix of the same form.
  private static func tokenPrefix() -> [UInt8] {
    let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789".utf8)
    var random = SystemRandomNumberGenerator()
    return (0..<16).map { _ in letters.randomElement(using: &random) ?? 0 }
  }
}
