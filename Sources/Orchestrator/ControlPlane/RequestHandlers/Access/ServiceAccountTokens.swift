import Crypto
import Foundation
import KubeAPI
import PKI
import Prometheus
import Synchronization

/// Makes and checks the tokens by which pods and scripts are service accounts.
///
/// A token is a signed JSON web token that says for which account, audiences and time it is good, and to
/// which object (a pod) its life is bound. Its signature alone proves nothing: with each request the account,
/// and the pod, must still be the ones that it names.
/// Source: Kubernetes, "Managing Service Accounts"; RFC 7519.
package final class ServiceAccountTokens: Sendable {
  enum Limits {
    /// Tokens whose signature is remembered as good.
    static let remembered = 4_096
    /// No token is longer: claims are names and times.
    static let bytes = 16_384
    /// How long the token of a pod's usual volume is good, where tokens are extended.
    static let extendedSeconds: Int64 = 365 * 86_400
  }

  /// The lifetime that `TokenSecretController` requests for the tokens that it stores in Secrets.
  package static let storedSeconds: Int64 = 1 << 32
  package static let usualIssuer = "https://kubernetes.default.svc.cluster.local"
  /// Who the tokens are from that kube-controller-manager signs itself and writes into Secrets.
  private static let legacyIssuer = "kubernetes/serviceaccount"

  /// What a token says.
  struct Claims: Sendable, Equatable {
    var namespace: String
    var account: String
    var accountUID: String
    var audiences: [String]
    var issued: Int64
    var expires: Int64
    /// Kind in lower case, name and uid of the object that the token lives as long as.
    var bound: (kind: String, name: String, uid: String)?
    /// The node that the bound pod is on.
    var node: (name: String, uid: String)?
    var identifier: String
    /// Of an extended token: when it would have ended. A use after that is allowed, and stale.
    var warnAfter: Int64?
    /// Of a legacy token, which never ends: the Secret that must hold it.
    var legacySecret: String?

    /// Whether Martlet's controller made this token for `object`, to which the token is bound. The controller has no
    /// signing key for legacy tokens, so its tokens differ from other bound ones only by their lifetime.
    func isStored(in object: Value) -> Bool {
      expires &- issued == ServiceAccountTokens.storedSeconds
        && object["type"] == "kubernetes.io/service-account-token"
    }

    static func == (left: Claims, right: Claims) -> Bool { left.identifier == right.identifier }
  }

  /// What may change while the server runs.
  package struct Options: Sendable {
    /// Who new tokens are from; those of the others still count, so that a cluster can go from one name to the next.
    package var issuers: [String] = []
    /// A token for this API has one of them. Empty for the issuers.
    package var audiences: [String] = []
    /// Where others find the keys; nil for this server.
    package var keysURL: String?
    /// The cluster's RSA key, whose signatures count whether or not it signs new tokens.
    package var sharedKey: TokenKey?
    /// The RSA key that a rotation is replacing, whose signatures still count.
    package var formerSharedKey: TokenKey?
    package var signsWithSharedKey: Bool = false

    package init(issuers: [String] = []) { self.issuers = issuers }
  }

  private struct State {
    /// With the defaults filled in.
    var options: Options = Options()
    var verified: [Data: Claims] = [:]
    /// Counts the changes of `options`, so that a check under the former ones is not remembered.
    var generation: Int = 0
  }

  private let ownKey: TokenKey
  /// Whose signatures count: `ownKey`, and those of other servers and of earlier times.
  private let givenKeys: [TokenKey]
  private let state: Mutex<State> = Mutex(State())
  private let extendsExpiration: Bool
  private let uses = Mutex((valid: 0, stale: 0))

  /// - Parameters:
  ///   - pem: the signing key; servers of one cluster share it.
  ///   - others: more keys whose signatures count.
  ///   - issuers: none for the usual one.
  ///   - extendsExpiration: see `extend`.
  package init(pem: String, others: [TokenKey] = [], issuers: [String] = [], extendsExpiration: Bool = true) throws {
    self.extendsExpiration = extendsExpiration
    guard let key = try TokenKey.all(in: pem, name: "the service account signing key").first(where: \.canSign) else {
      throw PKIError("the service account signing key is not a private key")
    }
    ownKey = key
    givenKeys = [key] + others
    use(Options(issuers: issuers))
  }

  package func use(_ given: Options) {
    var options = given
    if options.issuers.isEmpty { options.issuers = [Self.usualIssuer] }
    if options.audiences.isEmpty { options.audiences = options.issuers }
    state.withLock { $0 = State(options: options, generation: $0.generation + 1) }
  }

  var issuers: [String] { state.withLock { $0.options.issuers } }
  package var audiences: [String] { state.withLock { $0.options.audiences } }

  private var keys: [TokenKey] {
    let shared: [TokenKey?] = state.withLock { [$0.options.sharedKey, $0.options.formerSharedKey] }
    var seen: Set<String> = []
    return (givenKeys + shared.compactMap(\.self)).filter { seen.insert($0.identifier).inserted }
  }

  static func newKey() -> String { P256.Signing.PrivateKey().pemRepresentation }

  // MARK: Making

  /// Gives the token of a pod's usual volume a year, for programs that read it only once. It is known by its odd
  /// lifetime, is good for this API alone, and still ends with its pod.
  func extend(_ claims: inout Claims) {
    guard extendsExpiration, claims.bound?.kind == "pod",
      claims.expires - claims.issued == ServiceAccountAdmission.tokenSeconds,
      claims.audiences.allSatisfy({ audiences.contains($0) })
    else { return }
    claims.warnAfter = claims.expires
    claims.expires = claims.issued + Limits.extendedSeconds
  }

  func sign(_ claims: Claims) throws -> String {
    var own: Value = [
      "namespace": Value(claims.namespace),
      "serviceaccount": ["name": Value(claims.account), "uid": Value(claims.accountUID)],
    ]
    if let bound = claims.bound {
      own[bound.kind] = ["name": Value(bound.name), "uid": Value(bound.uid)]
    }
    if let node = claims.node { own["node"] = ["name": Value(node.name), "uid": Value(node.uid)] }
    if let warnAfter = claims.warnAfter { own["warnafter"] = Value(warnAfter) }
    let body: Value = [
      "aud": Value(claims.audiences), "exp": Value(claims.expires), "iat": Value(claims.issued),
      "iss": Value(issuers[0]), "jti": Value(claims.identifier), "kubernetes.io": own,
      "nbf": Value(claims.issued),
      "sub": Value("system:serviceaccount:\(claims.namespace):\(claims.account)"),
    ]
    let signingKey = state.withLock { $0.options.signsWithSharedKey ? $0.options.sharedKey : nil } ?? ownKey
    let head: Value = ["alg": Value(signingKey.algorithm), "kid": Value(signingKey.identifier), "typ": "JWT"]
    return try CompactJWS.sign(header: Data(head.json), claims: Data(body.json), signature: signingKey.signature)
  }

  // MARK: Checking

  /// What a token says, if it was signed here, is of now and for this API; whether its account lives is for
  /// the caller to find out.
  func verify(_ token: String, now: Timestamp) -> Claims? { read(token, now: now, isForThisAPI: true) }

  /// As `verify`, whomever the token is for.
  func read(_ token: String, now: Timestamp, isForThisAPI: Bool = false) -> Claims? {
    guard token.utf8.count <= Limits.bytes else { return nil }
    let digest = Data(SHA256.hash(data: Data(token.utf8)))
    let (known, own, generation) = state.withLock { ($0.verified[digest], $0.options.audiences, $0.generation) }
    guard let claims = known ?? check(token) else { return nil }
    if known == nil {
      state.withLock { state in
        if state.verified.count >= Limits.remembered { state.verified.removeAll() }
        if state.generation == generation { state.verified[digest] = claims }
      }
    }
    if isForThisAPI, !claims.audiences.contains(where: { own.contains($0) }) { return nil }
    // Clocks of servers may differ a little.
    let time = now.secondsSinceEpoch
    return time < claims.expires && time >= claims.issued - 60 ? claims : nil
  }

  private func check(_ token: String) -> Claims? {
    // The issuer comes first: every request of a provider's user passes here.
    guard let parts = WebToken(token), (issuers + [Self.legacyIssuer]).contains(parts.claims["iss"].string ?? ""),
      keys.contains(where: { $0.algorithm == parts.algorithm && $0.isValid(parts.signature, for: parts.signed) })
    else { return nil }
    let value = parts.claims
    if value["iss"].string == Self.legacyIssuer, !value.has("kubernetes.io") { return legacyClaims(value) }
    guard issuers.contains(value["iss"].string ?? "") else { return nil }
    let own = value["kubernetes.io"]
    guard let namespace = own["namespace"].string,
      let account = own["serviceaccount"]["name"].string,
      let uid = own["serviceaccount"]["uid"].string, let expires = value["exp"].integer
    else { return nil }
    var claims = Claims(
      namespace: namespace, account: account, accountUID: uid, audiences: value["aud"].strings,
      issued: value["nbf"].integer ?? 0, expires: expires,
      identifier: value["jti"].string ?? "", warnAfter: own["warnafter"].integer)
    if let name = own["node"]["name"].string {
      claims.node = (name, own["node"]["uid"].string ?? "")
    }
    // A pod's token names its node, too, and is bound to the pod.
    for kind in ["node", "pod", "secret"] {
      if let name = own[kind]["name"].string {
        claims.bound = (kind, name, own[kind]["uid"].string ?? "")
      }
    }
    return claims
  }

  /// A legacy token is for this API and has no times.
  private func legacyClaims(_ value: Value) -> Claims? {
    func claim(_ name: String) -> String? { value["kubernetes.io/serviceaccount/\(name)"].string }
    guard let namespace = claim("namespace"), let account = claim("service-account.name"),
      let uid = claim("service-account.uid"), let secret = claim("secret.name"),
      value["sub"].string == UserInfo(serviceAccount: account, in: namespace).name
    else { return nil }
    return Claims(
      namespace: namespace, account: account, accountUID: uid, audiences: audiences, issued: 0, expires: .max,
      identifier: "", legacySecret: secret)
  }

  /// Counts the use of a token that was found good, and tells the audit log of a stale one.
  func noteUse(of claims: Claims, by user: UserInfo, now: Timestamp) {
    guard let warnAfter = claims.warnAfter else { return }
    let late = now.secondsSinceEpoch - warnAfter
    guard late > 0 else { return uses.withLock { $0.valid += 1 } }
    uses.withLock { $0.stale += 1 }
    RequestAudit.current?.annotate(
      "authentication.k8s.io/stale-token", "subject: \(user.name), seconds after warning threshold: \(late)")
  }

  package func addMetrics(to page: inout PrometheusText) {
    let (valid, stale) = uses.withLock { ($0.valid, $0.stale) }
    page.family("serviceaccount_valid_tokens_total", "counter", "Uses of extended tokens within their first hour.")
    page.sample("serviceaccount_valid_tokens_total", "", "\(valid)")
    page.family("serviceaccount_stale_tokens_total", "counter", "Uses of extended tokens after their first hour.")
    page.sample("serviceaccount_stale_tokens_total", "", "\(stale)")
  }

  // MARK: Telling others how to check

  package static let keysPath = "/openid/v1/jwks"

  /// What programs outside of the cluster read first that shall believe its tokens.
  /// Source: OpenID Connect Discovery 1.0, section 3.
  ///
  /// - Parameter address: host and port of this server.
  package func discovery(at address: String) -> Value {
    [
      "issuer": Value(issuers[0]),
      "jwks_uri": Value(state.withLock { $0.options.keysURL } ?? "https://\(address)\(Self.keysPath)"),
      "response_types_supported": ["id_token"], "subject_types_supported": ["public"],
      "id_token_signing_alg_values_supported": Value(Set(keys.map(\.algorithm)).sorted()),
    ]
  }

  /// The public keys. Source: RFC 7517.
  package var keySet: Value { ["keys": .array(keys.map(\.webKey))] }
}

extension UserInfo {
  /// The user that a service account is.
  init(_ claims: ServiceAccountTokens.Claims) {
    var extra: [String: [String]] = [:]
    func note(_ name: String, _ value: String) {
      if !value.isEmpty { extra["authentication.kubernetes.io/\(name)"] = [value] }
    }
    if !claims.identifier.isEmpty { note("credential-id", "JTI=\(claims.identifier)") }
    if let bound = claims.bound, bound.kind == "pod" {
      note("pod-name", bound.name)
      note("pod-uid", bound.uid)
    }
    if let node = claims.node {
      note("node-name", node.name)
      note("node-uid", node.uid)
    }
    self.init(
      name: "system:serviceaccount:\(claims.namespace):\(claims.account)", uid: claims.accountUID,
      groups: Self.groups(ofAccountsIn: claims.namespace), extra: extra)
  }

  /// A service account about which nothing else is known.
  init(serviceAccount name: String, in namespace: String) {
    self.init(
      name: "system:serviceaccount:\(namespace):\(name)", groups: Self.groups(ofAccountsIn: namespace))
  }

  /// The groups that a namespace's service accounts are in.
  static func groups(ofAccountsIn namespace: String) -> [String] {
    ["system:serviceaccounts", "system:serviceaccounts:\(namespace)"]
  }
}
