import KubeAPI

/// A pod affinity or anti-affinity term, parsed once: the pods that it selects, and its topology key.
///
/// Source: Kubernetes, "Inter-pod affinity and anti-affinity".
struct PodAffinityTerm: Sendable {
  private static let requiredField = "requiredDuringSchedulingIgnoredDuringExecution"
  private static let preferredField = "preferredDuringSchedulingIgnoredDuringExecution"

  /// The node label whose value names a topology domain.
  let topologyKey: String
  /// Its share of a node's score; negative for preferred anti-affinity.
  let weight: Int64
  private let namespaces: [String]
  private let namespaceSelector: LabelSelector
  let labels: LabelSelector

  /// Nil if it may select pods of several namespaces.
  var onlyNamespace: String? { namespaces.count == 1 && namespaceSelector == .nothing ? namespaces[0] : nil }

  private init(_ term: Value, of owner: PodView, weight: Int64) {
    topologyKey = term["topologyKey"].string ?? ""
    self.weight = weight
    let names = term["namespaces"].strings
    let selector = term["namespaceSelector"]
    namespaces = names.isEmpty && selector.isNull ? [owner.namespace] : names
    namespaceSelector = (try? LabelSelector(object: selector)) ?? .nothing
    // The API server resolves a term's label keys when it creates the pod, and relabeling the pod doesn't change them.
    let resolved: [String] = term["labelSelector"]["matchExpressions"].elements.compactMap { $0["key"].string }
    labels = Self.selector(of: term, owner, except: resolved)
  }

  static func all(of pod: PodView) -> [PodAffinityTerm] {
    required("podAffinity", of: pod) + required("podAntiAffinity", of: pod) + preferred(of: pod)
  }

  /// A pod's required terms.
  ///
  /// - Parameter kind: `podAffinity` or `podAntiAffinity`.
  static func required(_ kind: String, of pod: PodView) -> [PodAffinityTerm] {
    pod.object["spec"]["affinity"][kind][requiredField].elements.map { PodAffinityTerm($0, of: pod, weight: 1) }
  }

  /// A pod's preferred terms, of affinity and of anti-affinity.
  static func preferred(of pod: PodView) -> [PodAffinityTerm] {
    let affinity = pod.object["spec"]["affinity"]
    func read(_ kind: String, _ sign: Int64) -> [PodAffinityTerm] {
      affinity[kind][preferredField].elements.map { entry in
        PodAffinityTerm(entry["podAffinityTerm"], of: pod, weight: sign * (entry["weight"].integer ?? 1))
      }
    }
    return read("podAffinity", 1) + read("podAntiAffinity", -1)
  }

  /// The label selector of a term or spread constraint, with `matchLabelKeys` and `mismatchLabelKeys` filled in from
  /// the labels of `owner`.
  static func selector(of rule: Value, _ owner: PodView, except resolved: [String] = []) -> LabelSelector {
    var selector = rule["labelSelector"]
    if selector.isNull { return .nothing }
    for (keys, relation) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
      for key in rule[keys].strings where !resolved.contains(key) {
        guard let value = owner.labels[key].string else { continue }
        selector["matchExpressions"].append([
          "key": Value(key), "operator": Value(relation), "values": [Value(value)],
        ])
      }
    }
    return (try? LabelSelector(object: selector)) ?? .nothing
  }

  /// Whether it selects pods with these labels in this namespace.
  ///
  /// - Parameter namespaceLabels: the labels of all namespaces, by name.
  func matches(_ labels: Value, in namespace: String, _ namespaceLabels: [String: Value]) -> Bool {
    self.labels.matches(labels)
      && (namespaces.contains(namespace) || namespaceSelector.matches(namespaceLabels[namespace] ?? .null))
  }
}
