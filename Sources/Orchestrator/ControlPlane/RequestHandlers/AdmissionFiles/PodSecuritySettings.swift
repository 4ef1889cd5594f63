import CommonKinds
import KubeAPI

/// A PodSecurityConfiguration: the standards of namespaces without labels, and the requests that are exempt.
/// Source: Kubernetes, "Enforce Pod Security Standards by Configuring the Built-in Admission Controller".
struct PodSecuritySettings: Sendable {
  private(set) var defaults: PodSecurityPolicy = PodSecurityPolicy(labels: .null)
  private(set) var users: [String] = []
  private(set) var namespaces: [String] = []
  private(set) var runtimeClasses: [String] = []

  init() {}

  init(_ settings: ConfigurationField) throws {
    let group: String = "pod-security.admission.config.k8s.io"
    try settings.expect("PodSecurityConfiguration", "\(group)/v1", "\(group)/v1beta1", "\(group)/v1alpha1")
    try settings.allow("apiVersion", "kind", "defaults", "exemptions")
    let (given, exemptions): (ConfigurationField, ConfigurationField) = (settings["defaults"], settings["exemptions"])
    try given.allow("enforce", "enforce-version", "audit", "audit-version", "warn", "warn-version")
    // The level of warnings is explicit, because only a namespace's own label makes it follow the enforced level.
    var labels: Value = ["pod-security.kubernetes.io/warn": "privileged"]
    for member in given.value.members where try !given[member.key].text().isEmpty {
      labels["pod-security.kubernetes.io/\(member.key)"] = member.value
      if let error = PodSecurityPolicy(labels: labels).errors.first { throw given[member.key].error(error.body) }
    }
    defaults = PodSecurityPolicy(labels: labels)
    try exemptions.allow("usernames", "namespaces", "runtimeClasses")
    users = try Self.names(exemptions["usernames"]) { $0.isEmpty ? ["username must not be empty"] : [] }
    namespaces = try Self.names(exemptions["namespaces"]) { Names.labelProblems($0) }
    runtimeClasses = try Self.names(exemptions["runtimeClasses"]) { Names.subdomainProblems($0) }
  }

  private static func names(_ list: ConfigurationField, problems: (String) -> [String]) throws -> [String] {
    var names: [String] = []
    for item in try list.items() {
      let name: String = try item.text()
      if let problem = problems(name).first { throw item.error("Invalid value: \(quoted(name)): \(problem)") }
      if names.contains(name) { throw item.error("Duplicate value: \(quoted(name))") }
      names.append(name)
    }
    return names
  }

  func policy(of namespace: Value, at version: KubernetesVersion) -> PodSecurityPolicy {
    PodSecurityPolicy(labels: namespace["metadata"]["labels"], version: version, defaults: defaults)
  }

  /// Why a pod or a template is exempt, as the audit log says it; nil if it isn't.
  func exemption(of pod: Value, in namespace: String, by author: UserInfo?) -> String? {
    if namespaces.contains(namespace) { return "namespace" }
    if let author, users.contains(where: { $0.utf8.elementsEqual(author.name.utf8) }) { return "user" }
    return hasExemptRuntime(pod) ? "runtimeClass" : nil
  }

  func hasExemptRuntime(_ pod: Value) -> Bool {
    !runtimeClasses.isEmpty && runtimeClasses.contains(pod["spec"]["runtimeClassName"].string ?? "")
  }

  /// The warning for whoever gives an exempt namespace labels that restrict; nil if it has none.
  func warning(aboutExempt namespace: Value) -> String? {
    let (labels, policy): (Value, PodSecurityPolicy) = (
      namespace["metadata"]["labels"], policy(of: namespace, at: .oldest)
    )
    let isDefault: Bool = zip(policy.modes, defaults.modes).allSatisfy { own, usual in
      own.standard == usual.standard || own.standard.level == .privileged && usual.standard.level == .privileged
    }
    if isDefault || policy.modes.allSatisfy({ $0.standard.level == .privileged }) { return nil }
    let ignored: [String] = policy.modes.compactMap { name, standard in
      let label: String = "pod-security.kubernetes.io/\(name)"
      let isLabelled: Bool = labels.has(label) || labels.has(label + "-version")
      return standard.level != .privileged && isLabelled ? "\(name)=\(standard)" : nil
    }
    return "namespace \(quoted(namespace["metadata"]["name"].string ?? "")) is exempt from Pod Security, and the "
      + "policy (\(ignored.joined(separator: ", "))) will be ignored"
  }
}
