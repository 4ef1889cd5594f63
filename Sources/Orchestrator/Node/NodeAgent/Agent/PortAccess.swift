import Containers
import Crypto
import HTTP1Client
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Synchronization
import TLSTrust

/// Authenticates and authorizes requests to the node's port. Source: Kubernetes, "Kubelet
/// authentication/authorization".
///
/// The API server, identified by its certificate, may do everything. Other clients present a certificate from the
/// cluster's CA, or a bearer token that the API server verifies (TokenReview). The API server also decides whether the
/// client may use the Node subresource that corresponds to the path (SubjectAccessReview). Its answers are cached for a
/// while.
final class PortAccess: Sendable {
  /// The common name in the API server's client certificate.
  static let apiServerName = "kube-apiserver-kubelet-client"

  enum Limits {
    /// How long an accepted token and a granted permission are cached. The values are kubelet's.
    static let user: Duration = .seconds(120)
    static let permission: Duration = .seconds(300)
    /// How long a denial is cached. It is short, since somebody may be fixing a role binding.
    static let refusal: Duration = .seconds(5)
    /// The maximum cached answers for each kind of review.
    static let answers = 1_024
    /// The maximum concurrent reviews of each kind, so that unknown clients can't make the node flood the API server.
    static let reviews = 16
    static let review: Duration = .seconds(10)
    static let tokenBytes = 16 << 10
  }

  /// Sends a review and returns its `status`.
  typealias Review = @Sendable (ResourceType, _ spec: Value) async throws -> Value

  private struct Answers {
    /// The cached answers, keyed by the hash of the review's spec so that tokens aren't kept.
    var known: [SHA256.Digest: (status: Value, isGranted: Bool, until: MonotonicTime)] = [:]
    var pending = 0
  }

  private static func reviewType(_ group: String, _ kind: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: group, version: "v1", kind: kind), plural: kind.lowercased() + "s", isNamespaced: false)
  }
  static let tokenReviews = reviewType("authentication.k8s.io", "TokenReview")
  static let accessReviews = reviewType("authorization.k8s.io", "SubjectAccessReview")

  private let nodeName: String
  private let logger: Logger
  private let now: @Sendable () -> MonotonicTime
  private let review: Review
  private let answers = Mutex<[ResourceType: Answers]>([:])

  init(
    nodeName: String, logger: Logger, now: @escaping @Sendable () -> MonotonicTime = { .now },
    review: @escaping Review
  ) {
    self.nodeName = nodeName
    self.logger = logger
    self.now = now
    self.review = review
  }

  convenience init(nodeName: String, client: APIClient, logger: Logger) {
    self.init(nodeName: nodeName, logger: logger) { type, spec in
      let object: Value = ["apiVersion": Value("\(type.kind.group)/v1"), "kind": Value(type.kind.kind), "spec": spec]
      return try await client.create(type, object)["status"]
    }
  }

  /// The answer to a request that is turned away; nil for one that may pass.
  func refusal(of request: HTTPRequest) async -> HTTPResponse? {
    var user = Self.user(ofCertificate: request.connection)
    if user?["username"].string == Self.apiServerName { return nil }
    do {
      if user == nil, let token = Self.token(of: request) {
        let status = try await ask(Self.tokenReviews, ["token": Value(token)], "authenticated", keep: Limits.user)
        if status["authenticated"] == true { user = status["user"] }
      }
      guard let user, let name = user["username"].string else { return .text(401, "Unauthorized") }
      let (verb, subresources) = Self.attributes(method: request.method, segments: request.target.segments)
      for subresource in subresources {
        var spec: Value = ["user": Value(name)]
        for key in ["uid", "groups", "extra"] { spec[key] = user[key] }
        spec["resourceAttributes"] = [
          "verb": Value(verb), "version": "v1", "resource": "nodes", "subresource": Value(subresource),
          "name": Value(nodeName),
        ]
        if try await ask(Self.accessReviews, spec, "allowed", keep: Limits.permission)["allowed"] == true { return nil }
      }
      let subresource = subresources.last ?? ""
      return .text(403, "Forbidden (user=\(name), verb=\(verb), resource=nodes, subresource=\(subresource))")
    } catch {
      logger.debug(
        "cannot authenticate or authorize a request from {client}: {error}",
        metadata: ["client": "\(request.connection.peerAddress)", "error": "\(error)"])
      // The error may contain server names, and the client isn't authorized yet, so send only the status code.
      let code = (error as? StatusError).map { " (status \($0.code))" } ?? ""
      return .text(503, "Service Unavailable: the node can't check access with the API server\(code)")
    }
  }

  /// The permission that a request needs: the verb on any one of the returned subresources of `nodes`.
  static func attributes(method: String, segments: [String]) -> (verb: String, subresources: [String]) {
    let verb = ["POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"][method] ?? "get"
    return switch segments.first {
    case "metrics": (verb, ["metrics"])
    case "stats": (verb, ["stats"])
    case "logs": (verb, ["log"])
    case "healthz": (verb, ["healthz", "proxy"])
    case "configz": (verb, ["configz", "proxy"])
    case "flagz": (verb, ["configz"])
    case "statusz": (verb, ["statusz"])
    case "checkpoint": (verb, ["checkpoint"])
    case "pods", "runningpods": (verb, ["pods", "proxy"])
    // A WebSocket begins with GET, but a user with read-only access must not run programs.
    case "exec", "attach", "portForward": ("create", ["proxy"])
    default: (verb, ["proxy"])
    }
  }

  private static func token(of request: HTTPRequest) -> String? {
    let words = request.fields["Authorization"]?.split(separator: " ") ?? []
    guard words.count == 2, words[0].lowercased() == "bearer", words[1].utf8.count <= Limits.tokenBytes else {
      return nil
    }
    return String(words[1])
  }

  /// The client certificate's user, in the form that a TokenReview returns. The listener has verified the chain.
  private static func user(ofCertificate connection: ConnectionFacts) -> Value? {
    guard connection.isSecure, let bytes = connection.clientCertificate,
      let subject = ParsedCertificate(der: bytes)?.subject, !subject.commonName.isEmpty, let uid = subject.userID
    else { return nil }
    var user: Value = ["username": Value(subject.commonName)]
    user["groups"] = Value(subject.organizations + ["system:authenticated"])
    if !uid.isEmpty { user["uid"] = Value(uid) }
    return user
  }

  /// The status of a review, from the cache or else from the API server.
  ///
  /// - Parameter verdict: the name of the status field that is true if the review succeeded.
  private func ask(_ type: ResourceType, _ spec: Value, _ verdict: String, keep: Duration) async throws -> Value {
    let key = SHA256.hash(data: spec.json)
    let known = try answers.withLock { answers -> Value? in
      if let answer = answers[type]?.known[key], now() < answer.until { return answer.status }
      guard answers[type, default: Answers()].pending < Limits.reviews else {
        throw RuntimeError(.unavailable, "too many access reviews are in progress")
      }
      answers[type, default: Answers()].pending += 1
      return nil
    }
    if let known { return known }
    defer { answers.withLock { $0[type]?.pending -= 1 } }
    guard let status = try await within(Limits.review, { [review] in try await review(type, spec) }) else {
      throw RuntimeError(.unavailable, "timed out")
    }
    let isGranted = status[verdict] == true
    answers.withLock { answers in
      // Evict denials first, so that invalid tokens don't push valid ones out of the cache.
      if let all = answers[type]?.known, all.count >= Limits.answers,
        let old = all.first(where: { !$0.value.isGranted })?.key
          ?? all.min(by: { $0.value.until < $1.value.until })?.key
      {
        answers[type]?.known[old] = nil
      }
      answers[type]?.known[key] = (status, isGranted, now() + (isGranted ? keep : Limits.refusal))
    }
    return status
  }
}
