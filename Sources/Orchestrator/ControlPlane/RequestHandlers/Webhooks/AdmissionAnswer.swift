import KubeAPI
import KubeSchema
import Primitives

/// Why a webhook gave no answer that counts. Its failure policy says what becomes of the request.
struct WebhookFailure: MessageError {
  let reason: String
  var cause: (any Error)?
  init(_ reason: String) { self.reason = reason }
}

/// What a webhook answered.
struct AdmissionAnswer: Sendable, Equatable {
  /// What the client is told where the webhook doesn't allow the request.
  var refusal: StatusError?
  /// The changes that it wants: a JSON patch; empty for none.
  var patch: Value = []
  /// What the client is told besides.
  var warnings: [String] = []
  /// What the audit log is told, by keys without the webhook's name.
  var auditAnnotations: Value = .null

  /// Reads the answer to a question. Source: Kubernetes, "Dynamic Admission Control", webhook response.
  ///
  /// - Parameters:
  ///   - uid: the question's.
  ///   - webhook: its name, for what the client is told.
  init(
    _ review: Value, to uid: String, from webhook: String, mayChange: Bool, in version: ReviewVersion = .v1
  ) throws(WebhookFailure) {
    let response = review["response"]
    guard !response.isNull else { throw Self.invalid("webhook response was absent") }
    // Only newer webhooks are held to saying what they answer, and to whom.
    if version == .v1 { try Self.check(review, uid: uid, mayChange: mayChange) }
    warnings = response["warnings"].strings
    auditAnnotations = response["auditAnnotations"]
    if response["allowed"] != true {
      refusal = Self.refusal(by: webhook, response["status"])
    } else if mayChange, let text = response["patch"].string, !text.isEmpty {
      patch = try Self.patch(text, type: version == .v1 ? response["patchType"] : "JSONPatch")
    }
  }

  private static func invalid(_ why: String) -> WebhookFailure {
    WebhookFailure("received invalid webhook response: \(why)")
  }

  private static func check(_ review: Value, uid: String, mayChange: Bool) throws(WebhookFailure) {
    let response = review["response"]
    let given = response["uid"].string ?? ""
    guard given == uid else { throw invalid("expected response.uid=\(quoted(uid)), got \(quoted(given))") }
    guard GroupVersionKind(of: review) == ReviewVersion.v1.kind else {
      let (version, kind) = (review["apiVersion"].string ?? "", review["kind"].string ?? "")
      throw invalid("expected webhook response of \(ReviewVersion.v1.kind), got \(version), Kind=\(kind)")
    }
    let (hasPatch, hasType) = (!response["patch"].isEmpty, !response["patchType"].isNull)
    if !mayChange, hasPatch || hasType {
      throw invalid("validating webhook may not return response.\(hasPatch ? "patch" : "patchType")")
    }
    if hasPatch, !hasType { throw invalid("webhook returned response.patch but not response.patchType") }
    if hasType, !hasPatch { throw invalid("webhook returned response.patchType but not response.patch") }
  }

  private static func patch(_ text: String, type: Value) throws(WebhookFailure) -> Value {
    guard type == "JSONPatch" else { throw WebhookFailure("unsupported patch type \(quoted(type.string ?? ""))") }
    guard let bytes = Base64.decode(text) else { throw invalid("response.patch is not valid base64") }
    do {
      return .array(try JSONPatch.operations(of: Value(json: bytes)))
    } catch {
      throw WebhookFailure("received undecodable patch in webhook response", cause: error)
    }
  }

  /// What the client is told, in the webhook's words as far as it has any.
  private static func refusal(by webhook: String, _ status: Value) -> StatusError {
    var error = StatusError(status: status, code: 400)
    // The code becomes the response's status, which must have three digits and must not mean success.
    if !(400...999).contains(error.code) { error.code = 400 }
    let why = [status["message"], status["reason"]].compactMap(\.string).first { !$0.isEmpty }
    error.message =
      "admission webhook \(quoted(webhook)) denied the request" + (why.map { ": \($0)" } ?? " without explanation")
    return error
  }
}
