import KubeAPI
import Primitives

/// Allows some verbs on some resources, or on some paths that are none; `*` is all of them.
package struct AccessRule: Sendable, Equatable {
  var verbs: Set<String>
  var groups: Set<String> = ["*"]
  /// `pods`, `pods/log`, `*/scale`.
  var resources: Set<String> = []
  /// Only objects of these names; empty for all.
  var names: Set<ExactString> = []
  /// `/healthz`, `/logs/*`.
  var paths: Set<ExactString> = []

  /// Reads a rule of a role.
  package init(_ rule: Value) {
    verbs = Set(rule["verbs"].strings)
    groups = Set(rule["apiGroups"].strings)
    resources = Set(rule["resources"].strings)
    names = Set(rule["resourceNames"].strings.map { ExactString($0) })
    paths = Set(rule["nonResourceURLs"].strings.map { ExactString($0) })
  }

  init(
    verbs: Set<String>, resources: Set<String>, names: Set<String> = [], paths: Set<String> = []
  ) {
    self.verbs = verbs
    self.resources = resources
    self.names = Set(names.map { ExactString($0) })
    self.paths = Set(paths.map { ExactString($0) })
  }

  /// What administrators of the cluster have.
  static let everything = [
    AccessRule(verbs: ["*"], resources: ["*"]), AccessRule(verbs: ["*"], resources: [], paths: ["*"]),
  ]

  func allows(_ info: RequestInfo) -> Bool {
    info.isResource
      ? allows(
        info.verb, info.group, info.resourceText,
        name: info.name.isEmpty ? info.selectedName : info.name)
      : allows(info.verb, path: info.path)
  }

  /// - Parameter name: empty where the request names none, as a list does; nil to ask for all names.
  func allows(_ verb: String, _ group: String, _ resource: String, name: String?) -> Bool {
    guard has(verb), groups.contains("*") || groups.contains(group),
      names.isEmpty || name.map({ names.contains(ExactString($0)) }) == true
    else { return false }
    if resources.contains("*") || resources.contains(resource) { return true }
    guard let slash = resource.firstIndex(of: "/") else { return false }
    return resources.contains("*" + resource[slash...])
  }

  func allows(_ verb: String, path: String) -> Bool {
    has(verb)
      && paths.contains { $0.isPattern ? path.utf8.starts(with: $0.string.utf8.dropLast()) : $0 == ExactString(path) }
  }

  private func has(_ verb: String) -> Bool { verbs.contains("*") || verbs.contains(verb) }

  /// Whether others together allow whatever this one does.
  package func isCovered(by others: Index) -> Bool {
    verbs.allSatisfy { verb in
      paths.allSatisfy { others.allows(verb, path: $0.string) }
        && groups.allSatisfy { group in
          resources.allSatisfy { resource in
            names.isEmpty
              ? others.allows(verb, group, resource, name: nil)
              : names.allSatisfy { others.allows(verb, group, resource, name: $0.string) }
          }
        }
    }
  }

  /// As SelfSubjectRulesReview tells it.
  var value: Value {
    var value: Value = ["verbs": Value(verbs.sorted())]
    if !paths.isEmpty {
      value["nonResourceURLs"] = Value(paths.map(\.string).sorted())
      return value
    }
    value["apiGroups"] = Value(groups.sorted())
    value["resources"] = Value(resources.sorted())
    if !names.isEmpty { value["resourceNames"] = Value(names.map(\.string).sorted()) }
    return value
  }

  /// As Kubernetes shows it where it may not be given.
  var description: String {
    func list(_ name: String, _ items: some Collection<String>) -> String? {
      items.isEmpty ? nil : "\(name):[\(items.sorted().map(quoted).joined(separator: " "))]"
    }
    let parts = [
      list("APIGroups", groups), list("Resources", resources), list("ResourceNames", names.map(\.string)),
      list("NonResourceURLs", paths.map(\.string)), list("Verbs", verbs),
    ]
    return "{\(parts.compactMap { $0 }.joined(separator: ", "))}"
  }
}

extension ExactString {
  /// Whether this path stands for all paths with its prefix.
  fileprivate var isPattern: Bool { string.utf8.last == UInt8(ascii: "*") }
}

extension AccessRule {
  /// Rules by what they name, so that comparing two large roles doesn't try every pair of their rules.
  package struct Index {
    /// Each table lists the rules that have a value, or a wildcard under `*`.
    private var byGroup: [String: [AccessRule]] = [:]
    private var byResource: [String: [AccessRule]] = [:]
    private var byName: [String: [AccessRule]] = [:]
    private var byPath: [String: [AccessRule]] = [:]

    package init(_ rules: [AccessRule]) {
      for rule in rules {
        for group in rule.groups { byGroup[group, default: []].append(rule) }
        for resource in rule.resources { byResource[resource.first == "*" ? "*" : resource, default: []].append(rule) }
        for name in rule.names.isEmpty ? ["*"] : rule.names { byName[name.string, default: []].append(rule) }
        for path in rule.paths { byPath[path.isPattern ? "*" : path.string, default: []].append(rule) }
      }
    }

    fileprivate func allows(_ verb: String, path: String) -> Bool {
      [path, "*"].contains { byPath[$0]?.contains { $0.allows(verb, path: path) } == true }
    }

    fileprivate func allows(_ verb: String, _ group: String, _ resource: String, name: String?) -> Bool {
      let choices: [(exact: [AccessRule], wild: [AccessRule])] = [
        (byGroup, group), (byResource, resource), (byName, name ?? ""),
      ]
      .map { ($0[$1] ?? [], $0["*"] ?? []) }
      guard let fewest = choices.min(by: { $0.exact.count + $0.wild.count < $1.exact.count + $1.wild.count }) else {
        return false
      }
      return [fewest.exact, fewest.wild].contains { $0.contains { $0.allows(verb, group, resource, name: name) } }
    }
  }
}
