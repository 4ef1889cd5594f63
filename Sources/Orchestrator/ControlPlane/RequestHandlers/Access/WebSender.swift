/// The sender of a request that came through the web UI, which has already checked the sender's session.
package struct WebSender: Sendable {
  /// For the authenticator. Nil in all other requests.
  @TaskLocal package static var current: WebSender?

  /// Nil if the sender was not authenticated.
  let user: UserInfo?

  package init(user: UserInfo?) { self.user = user }
}
