import Crypto
import Foundation
import KubeAPI
import KubeClient
import PKI

/// The Secret of a bootstrap token. Source: Kubernetes, "Authenticating with Bootstrap Tokens".
struct BootstrapToken {
  static let namespace = "kube-system"

  private let secret: Value

  /// Nil for other Secrets.
  init?(_ secret: Value) {
    guard secret["type"] == "bootstrap.kubernetes.io/token", AnyObjectView(secret).namespace == Self.namespace else {
      return nil
    }
    self.secret = secret
  }

  private func text(_ key: String) -> String? {
    secret["data"][key].string.flatMap { Base64.decode($0) }.map { String(decoding: $0, as: UTF8.self) }
  }

  /// The expiration time; nil if the token never expires. A token with an unparsable time counts as expired.
  var end: Timestamp? {
    guard let expiration: String = text("expiration"), !expiration.isEmpty else { return nil }
    return (try? Timestamp(expiration)) ?? Timestamp(secondsSinceEpoch: 0)
  }

  /// A JSON Web Signature of a text, without the text itself; nil where the token is not for signing.
  func signature(of content: String, now: Timestamp) -> (id: String, text: String)? {
    guard text("usage-bootstrap-signing") == "true", end.map({ now < $0 }) ?? true, let id = text("token-id"),
      AnyObjectView(secret).name == "bootstrap-token-\(id)", let key = text("token-secret"), !key.isEmpty
    else { return nil }
    // kubeadm makes the same text and compares it, so the order of the header's members counts.
    let header: Value = ["alg": "HS256", "kid": Value(id)]
    let parts = CompactJWS.sign(header: Data(header.json), claims: Data(content.utf8)) {
      Data(HMAC<SHA256>.authenticationCode(for: $0, using: SymmetricKey(data: Data(key.utf8))))
    }.split(separator: ".", omittingEmptySubsequences: false)
    return (id, "\(parts[0])..\(parts[2])")
  }
}

/// Signs the kubeconfig in `kube-public/cluster-info` with every bootstrap token, so that a machine which holds a token
/// can verify the kubeconfig.
struct BootstrapSigner: Sendable {
  private static let key = ObjectKey(namespace: "kube-public", name: "cluster-info")
  private static let prefix = "jws-kubeconfig-"

  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(name: "bootstrap-signer", queue: queue, workers: 1, log: context.log) { key in
      guard var map = context.informer(.configMaps).get(key) else { return }
      let secrets = context.informer(.secrets)
      // Wait for the Secret cache. Without the tokens, all signatures would be removed.
      guard secrets.isSynced else { return queue.add(key, after: .seconds(10)) }
      let data = Self.signed(
        map["data"], by: secrets.list(index: ControllerContext.byNamespace, BootstrapToken.namespace), now: .now)
      guard data != map["data"] else { return }
      map["data"] = data
      try await context.client.update(.configMaps, map)
    }
    context.informer(.configMaps).addHandler { if ObjectKey($0.object) == Self.key { queue.add(Self.key) } }
    context.informer(.secrets).addHandler { if BootstrapToken($0.object) != nil { queue.add(Self.key) } }
  }

  func run() async { await reconciler.run() }

  /// The ConfigMap's `data` with the signatures of these tokens, and no others.
  static func signed(_ data: Value, by secrets: [Value], now: Timestamp) -> Value {
    guard let content = data["kubeconfig"].string else { return data }
    let signatures = secrets.compactMap { BootstrapToken($0)?.signature(of: content, now: now) }
    let keys = Set(signatures.map { prefix + $0.id })
    var data = data
    for member in data.members where member.key.hasPrefix(prefix) && !keys.contains(member.key) {
      data.remove(member.key)
    }
    for (id, text) in signatures { data[prefix + id] = Value(text) }
    return data
  }
}

/// Deletes bootstrap tokens when they expire.
struct TokenCleaner: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(name: "token-cleaner", queue: queue, workers: 1, log: context.log) { key in
      guard let secret = context.informer(.secrets).get(key), let end = BootstrapToken(secret)?.end else { return }
      // Wait at most an hour before checking again, because the wall clock may be changed meanwhile.
      if end > .now { return queue.add(key, after: min(end.since(.now), .seconds(3_600))) }
      try await context.client.delete(.secrets, unchanged: secret)
    }
    context.informer(.secrets).addHandler { if BootstrapToken($0.object) != nil { queue.add(ObjectKey($0.object)) } }
  }

  func run() async { await reconciler.run() }
}
