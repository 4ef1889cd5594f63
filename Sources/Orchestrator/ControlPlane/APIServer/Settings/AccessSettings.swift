import Synchronization

/// What the flags of ``AccessOptions`` and their files say, ready for use.
struct AccessSettings: Sendable {
  /// Nil without providers and without a token webhook.
  var authenticator: ExternalAuthenticator?
  var signIn: ProviderSignIn?
  /// The only paths that requests without credentials may have; nil for all.
  var anonymousPaths: Set<String>?
  /// Nil without webhooks, where the order doesn't matter.
  var authorizers: [AuthorizerChain.Link]?
  /// Nil where no flag says.
  var authorizesNodes: Bool?
  var auditPolicy: AuditPolicy?
  var auditWebhook: AuditWebhook.Settings?
  var tokens: ServiceAccountTokens.Options = ServiceAccountTokens.Options()
}

/// A value that may be replaced while requests read it. While there is none, a read takes no lock.
final class Replaceable<Content: Sendable>: Sendable {
  private let hasContent: Atomic<Bool> = Atomic(false)
  private let content: Mutex<Content?> = Mutex(nil)

  var isSet: Bool { hasContent.load(ordering: .acquiring) }
  var current: Content? { isSet ? content.withLock { $0 } : nil }

  func replace(by new: Content?) {
    content.withLock { content in
      content = new
      hasContent.store(new != nil, ordering: .releasing)
    }
  }
}
