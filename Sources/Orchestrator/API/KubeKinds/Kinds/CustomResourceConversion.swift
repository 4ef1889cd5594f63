import KubeAPI
import KubeSchema

/// How the objects of a custom kind get from one version to another: `spec.conversion` of its definition.
///
/// Errors name the fields as Kubernetes' server does, which are not where the manifest has them.
enum CustomResourceConversion {
  static func problems(_ conversion: Value, _ path: FieldPath) -> [FieldError] {
    let strategy = conversion["strategy"].string ?? ""
    let webhook = conversion["webhook"]
    let (client, versions) = (webhook["clientConfig"], webhook["conversionReviewVersions"])
    let (clientPath, versionsPath) = (
      path.child("webhookClientConfig"), path.child("conversionReviewVersions")
    )
    var errors: [FieldError] = []
    if strategy.isEmpty {
      errors.append(.required(path.child("strategy")))
    } else if !["None", "Webhook"].contains(strategy) {
      errors.append(
        .notSupported(path.child("strategy"), .string(strategy), ["None", "Webhook"]))
    }
    guard strategy == "Webhook" else {
      let detail = "should not be set when strategy is not set to Webhook"
      if !client.isNull { errors.append(.forbidden(clientPath, detail)) }
      if !versions.isEmpty { errors.append(.forbidden(versionsPath, detail)) }
      return errors
    }
    errors +=
      client.isNull
      ? [.required(clientPath, "required when strategy is set to Webhook")]
      : WebhookConfigurationStrategy.problems(ofClient: client, clientPath)
    return errors + problems(ofVersions: versions, versionsPath)
  }

  private static func problems(ofVersions versions: Value, _ path: FieldPath) -> [FieldError] {
    if versions.isEmpty { return [.required(path)] }
    var errors = FieldErrors()
    var seen: Set<String> = []
    for (index, version) in versions.strings.enumerated() {
      let problems =
        seen.insert(version).inserted ? Names.serviceNameProblems(version) : ["duplicate version"]
      errors += problems.map { .invalid(path.index(index), .string(version), $0) }
    }
    let known = ConversionWebhook.reviewVersions
    if seen.isDisjoint(with: known) {
      errors.append(
        .invalid(path, versions, "must include at least one of \(known.joined(separator: ", "))"))
    }
    return errors.all
  }
}
