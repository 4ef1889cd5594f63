import Crypto
import EtcdTransport
import Foundation
import KubeAPI
import PKI
import Primitives

/// One-time links and sessions. They are records of the store, so all API servers know the same ones.
///
/// A secret is `OWNER.RANDOM`. Its record is `/registry/websessions/OWNER/SHA-256`, sealed with a key that only the
/// secret gives: the store and its snapshots tell neither a secret nor the token behind it. A lease removes the record.
///
/// A link is used by deleting its record in a transaction, which succeeds once.
struct WebSessions: Sendable {
  enum Limits {
    static let link: Duration = .seconds(10 * 60)
    static let session: Duration = .seconds(8 * 3_600)
    /// Links and sessions of one user; one more ends the oldest.
    static let recordsPerUser = 64
  }

  /// Whose rights a link or a session has, and for how long at most.
  struct Grant: Sendable {
    var user: UserInfo
    /// Checked at every use. Nil where a certificate was shown.
    var token: String?
    /// When that certificate ends.
    var limit: Timestamp?
  }

  /// Both halves of a session.
  struct Secret: Sendable {
    let cookie: String
    let key: String

    fileprivate var text: String { "\(cookie).\(key)" }
  }

  /// Part of what is hashed, so that neither is taken for the other.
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

  // MARK: Links

  func makeLink(_ grant: Grant) async throws(StatusError) -> (secret: String, end: Timestamp) {
    let secret = Self.newSecret(of: grant.user)
    return (secret, try await write(grant, .link, secret, for: Limits.link))
  }

  /// - Returns: nil for a link that was used, has ended, or never was one.
  func redeem(link secret: String) async throws(StatusError) -> Grant? {
    guard let found = try await read(.link, secret), try await delete(found.record) else { return nil }
    return found.grant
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

  /// - Returns: nil where it has ended, or its token has.
  func session(_ secret: Secret) async throws(StatusError) -> (user: UserInfo, end: Timestamp)? {
    try await read(.session, secret.text).map { ($0.grant.user, $0.end) }
  }

  func end(_ secret: Secret) async throws(StatusError) {
    if let record = try await record(at: Self.key(.session, secret.text)) { _ = try await delete(record) }
  }

  // MARK: Records

  /// - Returns: when it ends.
  private func write(
    _ grant: Grant, _ purpose: Purpose, _ secret: String, for life: Duration
  ) async throws(StatusError) -> Timestamp {
    let end = min(now().adding(life), grant.limit ?? now().adding(life))
    let content: Value = [
      "user": grant.user.value, "token": Value(grant.token), "limit": Value(grant.limit?.description),
      "end": Value(end),
    ]
    guard let sealed = try? AES.GCM.seal(content.json, using: Self.sealingKey(purpose, secret)).combined else {
      throw .internalError("the session can't be encrypted")
    }
    var query = StoreQuery(.prefix(Array(Self.folder(of: secret).utf8)))
    query.keysOnly = true
    let own = try await storing { () throws(StoreError) in try await store.read(query).records }
    for old in own.sorted(by: { $0.modRevision < $1.modRevision }).dropLast(Limits.recordsPerUser - 1) {
      _ = try await delete(old)
    }
    _ = try await storing { () throws(StoreError) in
      let lease = try await store.grantLease(seconds: life.components.seconds)
      let value = Array(Base64URL.encode(sealed).utf8)
      return try await store.swap(
        StoreSwap(key: Self.key(purpose, secret), expected: .zero, change: .put(value: value, lease: lease)))
    }
    return end
  }

  private func read(
    _ purpose: Purpose, _ secret: String
  ) async throws(StatusError) -> (grant: Grant, end: Timestamp, record: StoreRecord)? {
    guard let record = try await record(at: Self.key(purpose, secret)), let sealed = Base64URL.decode(record.value),
      let bytes = try? AES.GCM.open(AES.GCM.SealedBox(combined: sealed), using: Self.sealingKey(purpose, secret)),
      let content = try? Value(json: Array(bytes)), let end = content["end"].timestamp, now() < end
    else { return nil }
    if let token = content["token"].string { return try await grant(token: token).map { ($0, end, record) } }
    let named = content["user"]
    var user = UserInfo(
      name: named["username"].string ?? "", uid: named["uid"].string ?? "", groups: named["groups"].strings)
    for member in named["extra"].members { user.extra[member.key] = member.value.strings }
    if authenticator.isRevoked(user) { return nil }
    return (Grant(user: user, limit: content["limit"].timestamp), end, record)
  }

  /// Asks one member first: the page is to show a store that has lost its quorum. It may lack a new record.
  private func record(at key: [UInt8]) async throws(StatusError) -> StoreRecord? {
    try await storing { () throws(StoreError) -> StoreRecord? in
      var query = StoreQuery(.key(key))
      query.isSerializable = true
      if let record = try await store.read(query).records.first { return record }
      return try await store.read(StoreQuery(.key(key))).records.first
    }
  }

  /// - Returns: false where somebody else was first.
  private func delete(_ record: StoreRecord) async throws(StatusError) -> Bool {
    let swap = StoreSwap(key: record.key, expected: record.modRevision, change: .delete)
    let outcome = try await storing { () throws(StoreError) in try await store.swap(swap) }
    if case .done = outcome { return true }
    return false
  }

  // MARK: Secrets

  private static let ownerLength = 12

  private static func random() -> String {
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
