import KubeAPI
import KubeClient

/// Fills Secrets of the type `kubernetes.io/service-account-token`: with a token of the account that they name, which
/// is good for as long as both are there. A Secret whose account is gone goes, too.
/// Source: Kubernetes, "Managing Service Accounts", "Manual Secret management for ServiceAccounts".
struct TokenSecretController: Sendable {
  /// An entry in a ServiceAccount's `secrets`.
  private struct Reference: Hashable, Sendable {
    let account: ObjectKey
    let secret: String
  }

  private let reconciler: Reconciler<ObjectKey>
  private let deletions: Reconciler<Reference>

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
    deletions = Reconciler(name: "serviceaccount-token-references", workers: 1, log: context.log) {
      try await Self.remove($0, context)
    }
    context.informer(.secrets).addHandler { [deletions] change in
      guard change.object["type"] == Self.secretType else { return }
      guard case .deleted = change else { return queue.add(ObjectKey(change.object)) }
      let secret: AnyObjectView = AnyObjectView(change.object)
      let name: String = secret.annotations[Self.accountKey].string ?? ""
      deletions.queue.add(Reference(account: ObjectKey(namespace: secret.namespace, name: name), secret: secret.name))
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

  func run() async {
    async let references: Void = deletions.run()
    await reconciler.run()
    await references
  }

  /// Removes a deleted token from its account's list, unless another Secret has taken the name.
  private static func remove(_ reference: Reference, _ context: ControllerContext) async throws {
    guard var account: Value = context.informer(.serviceAccounts).get(reference.account) else { return }
    let kept: [Value] = account["secrets"].elements.filter { $0["name"].string != reference.secret }
    guard kept != account["secrets"].elements,
      try await context.client.find(.secrets, namespace: reference.account.namespace, name: reference.secret) == nil
    else { return }
    account["secrets"] = .array(kept)
    try await context.client.update(.serviceAccounts, account)
  }

  private static func reconcile(_ key: ObjectKey, _ context: ControllerContext) async throws {
    guard let secret = context.informer(.secrets).get(key), secret["type"] == secretType else { return }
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
      guard secret["immutable"] != true else { return }
      var filled = secret
      filled["metadata"]["annotations"][accountUIDKey] = Value(account)
      if filled["data"]["namespace"].isEmpty { filled["data"]["namespace"] = encoded(key.namespace) }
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
