import HostEnvironment
import KubeAPI
import Logging
import Synchronization

/// Authenticates the bearer tokens that the cluster did not issue: by their OpenID provider, then by the webhook.
package final class ExternalAuthenticator: Sendable {
  enum Limits {
    /// How long the result of verifying an ID token is cached.
    static let cacheTime: Duration = .seconds(10)
    /// Anybody can send bad tokens, so their reasons are logged at this pace at most, and cut to this length.
    static let logPause: Duration = .seconds(1)
    static let reasonBytes: Int = 1_024
  }

  enum Verdict {
    case accepted(UserInfo, audiences: [String])
    case refused(reasons: [String])
  }

  package let issuers: [TokenIssuer]
  private let webhook: TokenWebhook?
  private let logger: Logger
  private let users: AnswerCache<UserInfo> = AnswerCache()
  private let nextLog: Mutex<MonotonicTime> = Mutex(.now)

  package init(issuers: [TokenIssuer], webhook: TokenWebhook?, logger: Logger) {
    (self.issuers, self.webhook, self.logger) = (issuers, webhook, logger)
  }

  /// - Parameters:
  ///   - wanted: the token must be good for one of these audiences.
  ///   - own: the API's audiences. An ID token is good for all of them.
  func judge(_ token: String, for wanted: [String], own: [String], now: Timestamp) async -> Verdict {
    var reasons: [String] = []
    do throws(AccessFailure) {
      let common = own.filter(wanted.contains)
      if !common.isEmpty, let user = try await user(ofIDToken: token, now) {
        return .accepted(user.authenticated, audiences: common)
      }
    } catch {
      reasons.append("oidc: \(error)".abbreviated(to: Limits.reasonBytes))
    }
    do throws(AccessFailure) {
      if let found = try await webhook?.identify(token, for: wanted, own: own) {
        return .accepted(found.user.authenticated, audiences: found.audiences)
      }
    } catch {
      reasons.append("\(error)".abbreviated(to: Limits.reasonBytes))
    }
    if !reasons.isEmpty { log(reasons.joined(separator: "; ")) }
    return .refused(reasons: reasons)
  }

  /// - Returns: nil for a token that is no JWT.
  private func user(ofIDToken text: String, _ now: Timestamp) async throws(AccessFailure) -> UserInfo? {
    if let known = users.answer(to: Array(text.utf8)) { return known }
    guard !issuers.isEmpty, let token = WebToken(text) else { return nil }
    guard let issuer = issuers.first(where: { $0.url == token.claims["iss"].string }) else {
      // The tokens of deleted pods come here too.
      if token.claims.has("kubernetes.io") { return nil }
      throw AccessFailure("the issuer \(token.claims["iss"]) is not configured")
    }
    let user = try await issuer.user(of: token, now: now)
    let end = min(token.time("exp") ?? now, now.adding(Limits.cacheTime))
    users.remember(user, to: Array(text.utf8), for: end.since(now))
    return user
  }

  private func log(_ reason: String) {
    let isDue = nextLog.withLock { next in
      guard next <= .now else { return false }
      next = .now + Limits.logPause
      return true
    }
    if isDue { logger.warning("a bearer token is refused: {error}", metadata: ["error": "\(reason)"]) }
  }
}
