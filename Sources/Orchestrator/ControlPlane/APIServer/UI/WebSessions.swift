import Crypto
import EtcdTransport
import Foundation
import HostEnvironment
import KubeAPI
import PKI
import Primitives
import RequestHandlers

/// One-time links and sessions. They are records of the store, so all API servers know the same ones.
///
/// A secret is `OWNER.RANDOM`. Its record is `/registry/websessions/OWNER/SHA-256`, sealed with a key derived from the
/// secret, so the store and its snapshots reveal neither a secret nor the token behind it. A lease removes the record.
///
/// A link is used by deleting its record in a transaction, which succeeds once.
struct WebSessions: Sendable {
  enum Limits {
    static let link: Duration = .seconds(10 * 60)
    static let session: Duration = .seconds(8 * 3_600)
    /// The record itself says when it ends. A shorter lease would have the store write a checkpoint every few seconds.
    static let leastLease: Duration = .seconds(3_600)
    /// Maximum links and sessions per user. Creating another deletes the oldest.
    static let recordsPerUser = 64
    /// How long one server has to renew a token before another may try, and how often the others look.
    static let renewal: Duration = .seconds(45)
    static let renewalPoll: Duration = .milliseconds(200)
  }

  /// The user whose permissions a link or a session has, and the limits on its lifetime.
  struct Grant: Sendable {
    var user: UserInfo
    /// Checked at every use. Nil where a certificate was shown.
    var token: String?
    /// When that certificate ends.
    var limit: Timestamp?
    var renewal: Renewal?
    /// The ``ClientCAs`` that the certificate depends on.
    var issuers: [String] = []
  }

  /// How a provider's ID token, which often lasts only minutes, is replaced.
  struct Renewal: Sendable {
    let refreshToken: String
    var due: Timestamp
    /// A server is asking the provider. Only one may: a refresh token may be good for a single use.
    var isUnderWay: Bool = false
  }

  private typealias Entry = (grant: Grant, end: Timestamp, record: StoreRecord)

  /// Both halves of a session.
  struct Secret: Sendable {
    let cookie: String
    let key: String

    fileprivate var text: String { "\(cookie).\(key)" }
  }

  /// Included in the hash, so that a link's secret can't be used as a session's, or the reverse.
  private enum Purpose: String {
    case link, session
  }

  /// Below `/registry/`, or the watch cache would not hear of these revisions, and lists would wait for it.
  private static let prefix = "/registry/websessions/"

  let store: any ObjectStore
  let authenticator: Authenticator
  /// False while the server starts, and can't judge tokens yet.
  let isReady: @Sendable () -> Bool
  let now: @Sendable () -> Timestamp
  var clientCAs: Replaceable<ClientCAs> = Replaceable()
  let provider: Replaceable<ProviderSignIn> = Replaceable()

  // MARK: Links

  func makeLink(_ grant: Grant) async throws(StatusError) -> (secret: String, end: Timestamp) {
    let secret = Self.newSecret(of: grant.user)
    return (secret, try await write(grant, .link, secret, for: Limits.link))
  }

  /// - Returns: nil if the link was already used, has expired, or never existed.
  func redeem(link secret: String) async throws(StatusError) -> Grant? {
    guard let found = try await read(.link, secret), let grant = try await checked(found.grant) else { return nil }
    return try await delete(found.record) ? grant : nil
  }

  func grant(token: String) async throws(StatusError) -> Grant? {
    guard isReady() else { throw .serviceUnavailable("the server is starting") }
    return await authenticator.user(ofToken: token).map { Grant(user: $0, token: token) }
  }

  // MARK: Sessions

  func begin(_ grant: Grant) async throws(StatusError) -> (secret: Secret, end: Timestamp) {
    let secret = Secret(cookie: Self.newSecret(of: grant.user), key: Self.random())
    return (secret, try await write(grant, .session, secret.text, for: Limits.session))
  }

  /// - Returns: nil if the session or its token has expired.
  func session(_ secret: Secret) async throws(StatusError) -> (user: UserInfo, end: Timestamp)? {
    var hasRenewed = false
    while let found = try await read(.session, secret.text) {
      let renewal = found.grant.renewal
      if let renewal, renewal.due <= now(), !hasRenewed, let provider = provider.current {
        // Renew in a separate task, so that the new refresh token isn't lost if the browser disconnects.
        hasRenewed = try await Task { await renew(found, renewal, secret, at: provider) }.value.get()
      } else if let grant = try await checked(found.grant) {
        return (grant.user, found.end)
      } else if renewal.map({ $0.isUnderWay && now() < $0.due }) != true {
        return nil
      }
      do { try await Task.pause(for: Limits.renewalPoll) } catch { throw .timeout("the session is being renewed") }
    }
    return nil
  }

  /// Renews the session's ID token. If the provider refuses or is down, the session lasts until its current token
  /// expires.
  ///
  /// - Returns: false if another request started the renewal first.
  private func renew(
    _ found: Entry, _ renewal: Renewal, _ secret: Secret, at provider: ProviderSignIn
  ) async -> Result<Bool, StatusError> {
    func put(_ grant: Grant, over revision: Revision) async throws(StatusError) -> StoreSwapOutcome {
      let value = try Self.seal(grant, until: found.end, .session, secret.text)
      let swap = StoreSwap(
        key: found.record.key, expected: revision, change: .put(value: value, lease: found.record.lease))
      return try await storing { () throws(StoreError) in try await store.swap(swap) }
    }
    var grant = found.grant
    grant.renewal = Renewal(refreshToken: renewal.refreshToken, due: now().adding(Limits.renewal), isUnderWay: true)
    do throws(StatusError) {
      guard case .done(let claimed) = try await put(grant, over: found.record.modRevision) else {
        return .success(false)
      }
      grant.renewal?.isUnderWay = false
      let renewed = try? await provider.renew(grant.token ?? "", by: renewal.refreshToken, now: now())
      _ = try await put(renewed ?? grant, over: claimed)
      return .success(true)
    } catch {
      return .failure(error)
    }
  }

  func end(_ secret: Secret) async throws(StatusError) {
    // A renewal may change the record in between.
    while let record = try await record(at: Self.key(.session, secret.text)), try await !delete(record) {
      do { try await Task.pause(for: Limits.renewalPoll) } catch { throw .timeout("the session is being renewed") }
    }
  }

  // MARK: Records

  /// - Returns: the record's expiry time.
  private func write(
    _ grant: Grant, _ purpose: Purpose, _ secret: String, for life: Duration
  ) async throws(StatusError) -> Timestamp {
    let end = min(now().adding(life), grant.limit ?? now().adding(life))
    let value = try Self.seal(grant, until: end, purpose, secret)
    var query = StoreQuery(.prefix(Array(Self.folder(of: secret).utf8)))
    query.keysOnly = true
    let own = try await storing { () throws(StoreError) in try await store.read(query).records }
    for old in own.sorted(by: { $0.modRevision < $1.modRevision }).dropLast(Limits.recordsPerUser - 1) {
      _ = try await delete(old)
    }
    _ = try await storing { () throws(StoreError) in
      let lease = try await store.grantLease(seconds: max(life, Limits.leastLease).components.seconds)
      return try await store.swap(
        StoreSwap(key: Self.key(purpose, secret), expected: .zero, change: .put(value: value, lease: lease)))
    }
    return end
  }

  private static func seal(
    _ grant: Grant, until end: Timestamp, _ purpose: Purpose, _ secret: String
  ) throws(StatusError) -> [UInt8] {
    var content: Value = [
      "user": grant.user.value, "token": Value(grant.token), "limit": Value(grant.limit?.description),
      "end": Value(end), "issuers": Value(grant.issuers),
    ]
    if let renewal = grant.renewal {
      content["refreshToken"] = Value(renewal.refreshToken)
      content["renewalDue"] = Value(renewal.due)
      content["isRenewing"] = Value(renewal.isUnderWay)
    }
    guard let sealed = try? AES.GCM.seal(content.json, using: sealingKey(purpose, secret)).combined else {
      throw .internalError("the session can't be encrypted")
    }
    return Array(Base64URL.encode(sealed).utf8)
  }

  /// Nil where the grant's credential is no longer good.
  private func checked(_ stored: Grant) async throws(StatusError) -> Grant? {
    if let token = stored.token { return try await grant(token: token) }
    return authenticator.isRevoked(stored.user) || clientCAs.current?.contains(stored.issuers) == false ? nil : stored
  }

  /// The grant is not `checked` yet.
  private func read(_ purpose: Purpose, _ secret: String) async throws(StatusError) -> Entry? {
    guard let record = try await record(at: Self.key(purpose, secret)), let sealed = Base64URL.decode(record.value),
      let bytes = try? AES.GCM.open(AES.GCM.SealedBox(combined: sealed), using: Self.sealingKey(purpose, secret)),
      let content = try? Value(json: Array(bytes)), let end = content["end"].timestamp, now() < end
    else { return nil }
    var grant = Grant(
      user: UserInfo(value: content["user"]), token: content["token"].string, limit: content["limit"].timestamp)
    grant.issuers = content["issuers"].strings
    if let token = content["refreshToken"].string, let due = content["renewalDue"].timestamp {
      grant.renewal = Renewal(refreshToken: token, due: due, isUnderWay: content["isRenewing"] == true)
    }
    return (grant, end, record)
  }

  /// Tries a serializable read first, so that the page can show a store that has lost its quorum. That read may miss a
  /// new record, so a miss falls back to a linearizable read.
  private func record(at key: [UInt8]) async throws(StatusError) -> StoreRecord? {
    try await storing { () throws(StoreError) -> StoreRecord? in
      var query = StoreQuery(.key(key))
      query.isSerializable = true
      if let record = try await store.read(query).records.first { return record }
      return try await store.read(StoreQuery(.key(key))).records.first
    }
  }

  /// - Returns: false if another request changed or deleted the record first.
  private func delete(_ record: StoreRecord) async throws(StatusError) -> Bool {
    let swap = StoreSwap(key: record.key, expected: record.modRevision, change: .delete)
    let outcome = try await storing { () throws(StoreError) in try await store.swap(swap) }
    if case .done = outcome { return true }
    return false
  }

  // MARK: Secrets

  private static let ownerLength = 12

  static func random() -> String {
    Base64URL.encode(SymmetricKey(size: .bits192).withUnsafeBytes { Data($0) })
  }

  private static func hash(_ text: String) -> Data { Data(SHA256.hash(data: Data(text.utf8))) }

  private static func newSecret(of user: UserInfo) -> String {
    "\(Base64URL.encode(hash(user.name)).prefix(ownerLength)).\(random())"
  }

  private static func folder(of secret: String) -> String {
    prefix + Base64URL.encode(Data(secret.utf8.prefix(ownerLength))) + "/"
  }

  private static func key(_ purpose: Purpose, _ secret: String) -> [UInt8] {
    Array((folder(of: secret) + Base64URL.encode(hash("name \(purpose.rawValue) \(secret)"))).utf8)
  }

  private static func sealingKey(_ purpose: Purpose, _ secret: String) -> SymmetricKey {
    SymmetricKey(data: hash("seal \(purpose.rawValue) \(secret)"))
  }
}
