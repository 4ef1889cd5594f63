import KubeAPI

/// A container's own restart policy, and its rules by exit code. Source: Kubernetes, "Pod Lifecycle".
extension PodValidation {
  private enum RestartLimits {
    static let rules: Int = 20
    static let exitCodes: Int = 255
  }

  mutating func validateRestart(of container: Value, isInit: Bool, _ path: FieldPath) {
    let (policy, rules): (Value, Value) = (container["restartPolicy"], container["restartPolicyRules"])
    if policy.isNull {
      if rules.isEmpty { return }
      errors.append(.required(path.child("restartPolicy"), "must specify restartPolicy when restart rules are used"))
    } else {
      supported(policy, ["Always", "Never", "OnFailure"], path.child("restartPolicy"))
    }
    let path: FieldPath = path.child("restartPolicyRules")
    let restartsAll: Bool = version.has(.restartAllContainersOnContainerExits)
    // A sidecar restarts anyway, so only a rule that restarts the other containers means something there.
    if isInit, policy == "Always", !rules.isEmpty, !restartsAll {
      errors.append(
        .forbidden(path, "restartPolicyRules are not allowed for init containers with restart policy Always"))
    }
    if rules.elements.count > RestartLimits.rules { errors.append(.tooLong(path, limit: RestartLimits.rules)) }
    for (rule, path) in items(rules, path) {
      supported(rule["action"], restartsAll ? ["Restart", "RestartAllContainers"] : ["Restart"], path.child("action"))
      let (codes, path): (Value, FieldPath) = (rule["exitCodes"], path.child("exitCodes"))
      if codes.isNull {
        errors.append(.required(path, "must be specified"))
        continue
      }
      supported(codes["operator"], ["In", "NotIn"], path.child("operator"))
      if codes["values"].elements.count > RestartLimits.exitCodes {
        errors.append(.tooLong(path.child("values"), limit: RestartLimits.exitCodes))
      }
    }
  }
}
