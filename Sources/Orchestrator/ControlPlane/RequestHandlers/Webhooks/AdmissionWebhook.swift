import KubeAPI
import KubeSchema

/// One webhook of a configuration, read once, so that requests are matched without parsing it again.
struct AdmissionWebhook: Sendable {
  let name: String
  /// What it is asked about.
  let filter: RequestFilter
  let conditions: MatchConditions
  /// What becomes of a request when the webhook fails: it goes on as if it had been allowed.
  let ignoresFailures: Bool
  /// It wants to be asked again when others change an object after it.
  let isReinvoked: Bool
  /// It does more than answer, even in a dry run.
  let hasSideEffects: Bool
  let timeout: Duration
  let address: ExtensionAddress
  /// The first version of AdmissionReview that it knows and that there is.
  let reviewVersion: ReviewVersion

  init(_ webhook: Value) {
    name = webhook["name"].string ?? ""
    filter = RequestFilter(webhook: webhook)
    conditions = MatchConditions(webhook["matchConditions"])
    ignoresFailures = webhook["failurePolicy"] == "Ignore"
    isReinvoked = webhook["reinvocationPolicy"] == "IfNeeded"
    hasSideEffects = !["None", "NoneOnDryRun"].contains(webhook["sideEffects"])
    timeout = .seconds(webhook["timeoutSeconds"].integer ?? 10)
    address = ExtensionAddress(webhook["clientConfig"])
    reviewVersion = webhook["admissionReviewVersions"].strings.compactMap(ReviewVersion.init).first ?? .v1
  }
}

/// The versions of AdmissionReview. The questions are the same; answers in the older one are read less strictly.
enum ReviewVersion: String {
  case v1, v1beta1

  var kind: GroupVersionKind { GroupVersionKind(group: "admission.k8s.io", version: rawValue, kind: "AdmissionReview") }
}
