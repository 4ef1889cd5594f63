import KubeAPI
import KubeClient

/// Fills Secrets of the type `kubernetes.io/service-account-token`: with a token of the account that they name, which
/// is good for as long as both are there. A Secret whose account is gone goes, too.
/// Source: Kubernetes, "Managing Service Accounts", "Manual Secret management for ServiceAccounts".
struct TokenSecretController: Sendable {
  private let reconciler: Reconciler<ObjectKey>

  private static let secretType: Value = "kubernetes.io/service-account-token"
  private static let accountKey = "kubernetes.io/service-account.name"
  private static let accountUIDKey = "kubernetes.io/service-account.uid"
  /// The most that the API server gives, 136 years. By this lifetime the API server recognizes a token that is valid
  /// only while its Secret holds it.
  private static let seconds: Int64 = 1 << 32

  init(_ context: ControllerContext) {
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(
      name: "serviceaccount-token", queue: queue, workers: 1, log: context.log
    ) { try await Self.reconcile($0, context) }
    context.informer(.secrets).addHandler { change in
      if change.object["type"] == Self.secretType { queue.add(ObjectKey(change.object)) }
    }
    context.informer(.serviceAccounts).addHandler { change in
      guard case .deleted(let account) = change else { return }
      let view = AnyObjectView(account)
      for secret in context.informer(.secrets).list(index: ControllerContext.byNamespace, view.namespace)
      where AnyObjectView(secret).annotations[Self.accountKey].string == view.name {
        queue.add(ObjectKey(secret))
      }
    }
  }

  func run() async { await reconciler.run() }

  private static func reconcile(_ key: ObjectKey, _ context: ControllerContext) async throws {
    guard let secret = context.informer(.secrets).get(key), secret["type"] == secretType, secret["immutable"] != true
    else { return }
    let view = AnyObjectView(secret)
    guard !view.isBeingDeleted, let name = view.annotations[accountKey].string else { return }
    do {
      let known = view.annotations[accountUIDKey].string ?? ""
      guard let account = try await uid(ofAccount: name, in: key.namespace, context),
        known.isEmpty || known == account
      else {
        try await context.client.delete(.secrets, unchanged: secret)
        return
      }
      var filled = secret
      filled["metadata"]["annotations"][accountUIDKey] = Value(account)
      filled["data"]["namespace"] = encoded(key.namespace)
      if let certificates = context.rootCertificates {
        filled["data"]["ca.crt"] = encoded(certificates)
      }
      if filled["data"]["token"].isEmpty {
        let issued = try await token(for: view, ofAccount: name, context)
        filled["data"]["token"] = encoded(issued)
      }
      if filled != secret { try await context.client.update(.secrets, filled) }
    } catch let error as StatusError where error.code == 404 {}
  }

  /// - Returns: nil where there is no such account.
  private static func uid(
    ofAccount name: String, in namespace: String, _ context: ControllerContext
  ) async throws -> String? {
    // The cache may not have heard yet of one that was made together with the Secret.
    try await context.findCurrent(.serviceAccounts, namespace: namespace, name: name).map { AnyObjectView($0).uid }
  }

  private static func token(
    for secret: AnyObjectView, ofAccount name: String, _ context: ControllerContext
  ) async throws -> String {
    let request: Value = [
      "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
      "spec": [
        "expirationSeconds": .integer(seconds),
        "boundObjectRef": [
          "apiVersion": "v1", "kind": "Secret", "name": Value(secret.name),
          "uid": Value(secret.uid),
        ],
      ],
    ]
    let answer = try await context.client.create(
      .serviceAccounts, namespace: secret.namespace, request, name: name, subresource: "token")
    return answer["status"]["token"].string ?? ""
  }

  private static func encoded(_ text: String) -> Value { Value(Base64.encode(Array(text.utf8))) }
}
