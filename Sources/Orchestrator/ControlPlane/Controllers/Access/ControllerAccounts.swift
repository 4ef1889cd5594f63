import HostEnvironment
import KubeAPI
import KubeClient
import Logging

/// `--use-service-account-credentials`: each controller writes as the service account that Kubernetes has for it.
///
/// In a real cluster the controller manager's own user may do little more than list, watch, and get these accounts'
/// tokens. So the informers run as that user, while each controller sends its requests through a task-local client for
/// its service account.
/// Source: Kubernetes, "Using RBAC Authorization", roles for built-in controllers.
public struct ControllerAccounts: Sendable {
  enum Limits {
    /// How long a token is good.
    static let tokenSeconds: Int64 = 3_600
    /// The age at which a token is replaced.
    static let renewal: Duration = .seconds(1_800)
    /// The interval between checks that the service account still has the same uid, and between retries after a
    /// failure.
    static let interval: Duration = .seconds(2)
  }

  /// The identity with which a controller authenticates.
  enum Identity: Sendable, ExpressibleByStringLiteral {
    /// A service account of kube-system.
    case account(String)
    /// The controller manager's own user.
    case manager
    /// The controller manager's own user, provided that it may update this resource, which no standard role allows.
    /// Otherwise the controller doesn't run.
    case managerIfAllowed(group: String, resource: String)

    init(stringLiteral name: String) { self = .account(name) }
  }

  /// The client of the controller that this task belongs to; nil for the manager's own.
  @TaskLocal static var client: APIClient?

  private static let namespace = "kube-system"
  private let configuration: @Sendable () throws -> Kubeconfig

  /// - Parameter configuration: where the API servers are now. Its credentials aren't used.
  public init(configuration: @escaping @Sendable () throws -> Kubeconfig) { self.configuration = configuration }

  /// Runs a controller until the task is cancelled.
  func run(
    as identity: Identity, _ context: ControllerContext, _ controller: @escaping @Sendable () async -> Void
  ) async {
    switch identity {
    case .manager: await controller()
    case .managerIfAllowed(let group, let resource):
      let question: Value = [
        "resourceAttributes": ["verb": "update", "group": Value(group), "resource": Value(resource)]
      ]
      let status = await persist("cannot determine the permissions for \(resource)", context) {
        try await context.client.review("authorization.k8s.io", "SelfSubjectAccessReview", question)
      }
      guard let status else { return }
      if status["allowed"] == true { return await controller() }
      context.log.notice(
        "the {resource} controller is not running: this user may not update that resource",
        metadata: ["resource": "\(resource)"]
      )
    case .account(let name):
      let failure = "no token for the service account \(name)"
      let first = await persist(failure, context) { () async throws -> (APIClient, String) in
        let (credentials, uid) = try await credentials(of: name, context)
        return (
          try APIClient(
            credentials, userAgent: "martlet-controllers/\(name)", servedVersion: context.client.servedVersion), uid
        )
      }
      guard let (client, firstUID) = first else { return }
      await withDiscardingTaskGroup { group in
        group.addTask { await Self.$client.withValue(client) { await controller() } }
        var uid: String? = firstUID
        while let known = uid {
          await waitForRenewal(of: name, uid: known, context)
          uid = await persist(failure, context) { () async throws -> String in
            let (credentials, uid) = try await credentials(of: name, context)
            try client.replaceConfiguration(by: credentials)
            return uid
          }
        }
      }
    }
  }

  /// Returns when the token is due for renewal, or is invalid because its service account was deleted or recreated.
  private func waitForRenewal(of name: String, uid: String, _ context: ControllerContext) async {
    let end = MonotonicTime.now + Limits.renewal
    while (try? await Task.pause(for: Limits.interval)) != nil, .now < end {
      let account = context.informer(.serviceAccounts).get(namespace: Self.namespace, name: name)
      if account.map({ AnyObjectView($0).uid }) != uid { return }
    }
  }

  /// Makes the account if it is missing, and gets a token.
  private func credentials(of name: String, _ context: ControllerContext) async throws -> (Kubeconfig, uid: String) {
    let account: Value
    do {
      account = try await context.client.get(.serviceAccounts, namespace: Self.namespace, name: name)
    } catch let error as StatusError where error.code == 404 {
      let wanted: Value = ["apiVersion": "v1", "kind": "ServiceAccount", "metadata": ["name": Value(name)]]
      do {
        account = try await context.client.create(.serviceAccounts, namespace: Self.namespace, wanted)
      } catch let error as StatusError where error.reason == .alreadyExists {
        // Another controller that shares this account has just created it.
        account = try await context.client.get(.serviceAccounts, namespace: Self.namespace, name: name)
      }
    }
    let request: Value = [
      "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
      "spec": ["expirationSeconds": .integer(Limits.tokenSeconds)],
    ]
    let answer = try await context.client.create(
      .serviceAccounts, namespace: Self.namespace, request, name: name, subresource: "token")
    let credentials = try configuration().replacingUser(token: answer["status"]["token"].string)
    return (credentials, AnyObjectView(account).uid)
  }

  /// Tries until it works; nil when the task is cancelled.
  private func persist<Outcome>(
    _ failure: String, _ context: ControllerContext, _ attempt: () async throws -> Outcome
  ) async -> Outcome? {
    while !Task.isCancelled {
      do { return try await attempt() } catch {
        if !Task.isCancelled {
          context.log.warning(
            "{details}",
            metadata: ["msg": "a controller can't start yet", "details": "\(failure)", "error": "\(error)"])
        }
        try? await Task.pause(for: Limits.interval)
      }
    }
    return nil
  }
}
