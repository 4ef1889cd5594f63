import KubeAPI
import KubeSchema

/// Which requests a webhook or a policy is for: by rules, and by the labels of the object and of its namespace.
///
/// It is read once, so that requests are matched without parsing it again.
struct RequestFilter: Sendable {
  /// Some requests; `*` is everything.
  private struct Rule: Sendable {
    let operations: [String]
    let groups: [String]
    let versions: [String]
    /// Without a subresource (an empty one) it is the resource itself.
    let resources: [(name: String, subresource: String)]
    /// The objects' names; none is all of them.
    let names: [String]
    let scope: String

    init(_ rule: Value) {
      operations = rule["operations"].strings
      groups = rule["apiGroups"].strings
      versions = rule["apiVersions"].strings
      resources = rule["resources"].strings.map { text in
        let parts = text.split(separator: "/", maxSplits: 1).map(String.init)
        return (parts.first ?? "", parts.count > 1 ? parts[1] : "")
      }
      names = rule["resourceNames"].strings
      scope = rule["scope"].string ?? "*"
    }

    func matches(
      _ operation: AdmissionRequest.Operation, _ resource: ResourceDefinition,
      _ subresource: String,
      _ name: String?
    ) -> Bool {
      func covers(_ pattern: String, _ text: String) -> Bool { pattern == "*" || pattern == text }
      return operations.contains { covers($0, operation.rawValue) }
        && groups.contains { covers($0, resource.kind.group) }
        && versions.contains { covers($0, resource.kind.version) }
        && covers(scope, resource.isNamespaced ? "Namespaced" : "Cluster")
        && (name.map { names.isEmpty || names.contains($0) } ?? true)
        && resources.contains {
          covers($0.name, resource.plural) && covers($0.subresource, subresource)
        }
    }
  }

  /// Nil for all requests.
  private let rules: [Rule]?
  /// Requests that it isn't for, whatever the rules say.
  private let exceptions: [Rule]
  /// It also gets requests in versions that its rules don't name, converted to one that they do.
  private let takesOtherVersions: Bool
  private let namespaceSelector: LabelSelector
  private let objectSelector: LabelSelector

  private init(_ source: Value, _ rules: [Rule]?, exceptions: [Rule] = []) {
    self.rules = rules
    self.exceptions = exceptions
    takesOtherVersions = source["matchPolicy"] != "Exact"
    namespaceSelector = Self.selector(source["namespaceSelector"])
    objectSelector = Self.selector(source["objectSelector"])
  }

  init(webhook: Value) { self.init(webhook, webhook["rules"].elements.map(Rule.init)) }

  /// - Parameter constraints: the `matchConstraints` of a policy, or the `matchResources` of a binding.
  init(constraints: Value) {
    let rules = constraints["resourceRules"].elements.map(Rule.init)
    self.init(
      constraints, rules.isEmpty ? nil : rules,
      exceptions: constraints["excludeResourceRules"].elements.map(Rule.init))
  }

  /// None selects everything. So does a broken one, which only a foreign hand can have stored: nothing slips through.
  private static func selector(_ object: Value) -> LabelSelector {
    object.isNull ? .everything : (try? LabelSelector(object: object)) ?? .everything
  }

  // MARK: Rules

  /// The version in which such requests are to be looked at; nil where the rules don't name them.
  ///
  /// - Parameters:
  ///   - versions: those that the resource is served in, the request's first.
  ///   - name: the object's; nil for any.
  func version(
    for operation: AdmissionRequest.Operation, of versions: [ResourceDefinition],
    subresource: String, name: String? = nil
  ) -> ResourceDefinition? {
    let others = takesOtherVersions ? versions.dropFirst() : []
    func find(_ rules: [Rule]) -> ResourceDefinition? {
      for candidates in [versions.prefix(1), others] {
        for rule in rules {
          let found = candidates.first { rule.matches(operation, $0, subresource, name) }
          if let found { return found }
        }
      }
      return nil
    }
    // Names that aren't known yet can't make an exception.
    if !exceptions.isEmpty, name != nil, find(exceptions) != nil { return nil }
    guard let rules else { return versions.first }
    return find(rules)
  }

  // MARK: Requests

  /// The version in which a request is to be looked at; nil where it is none of those that this is for.
  ///
  /// - Parameter find: for the object's namespace.
  /// - Throws: 404 where there is no such namespace.
  func version(
    for request: AdmissionRequest, of versions: [ResourceDefinition], _ find: Admission.Find
  ) async throws(StatusError) -> ResourceDefinition? {
    guard
      let version = version(
        for: request.operation, of: versions, subresource: request.subresource, name: request.name),
      selects(request)
    else { return nil }
    if namespaceSelector.isEverything { return version }
    // What is in no namespace is selected always.
    guard let labels = try await request.namespaceLabels(find) else { return version }
    return namespaceSelector.matches(labels) ? version : nil
  }

  /// Whether the labels of the object, before the request or after it, are those that are selected.
  func selects(_ request: AdmissionRequest) -> Bool {
    objectSelector.isEverything
      || [request.object, request.old].contains {
        $0.has("metadata") && objectSelector.matches($0["metadata"]["labels"])
      }
  }
}

extension AdmissionRequest {
  /// The labels of the request's namespace, or of the Namespace that it is about; nil for what is in none.
  fileprivate func namespaceLabels(_ find: Admission.Find) async throws(StatusError) -> Value? {
    if isOfNamespace {
      let isNew = subresource.isEmpty && !object.isNull
      return (isNew ? object : old)["metadata"]["labels"]
    }
    return try await namespaceObject(find).map { $0["metadata"]["labels"] }
  }

  /// The Namespace that the object is in; nil where it is in none.
  func namespaceObject(_ find: Admission.Find) async throws(StatusError) -> Value? {
    if namespace.isEmpty || isOfNamespace { return nil }
    guard let found = try await find("", "namespaces", "", namespace) else {
      throw .notFound(GroupResource(group: "", resource: "namespaces"), name: namespace)
    }
    return found
  }
}

extension Scheme {
  /// The versions in which a resource is served, its own first.
  func versions(of resource: ResourceDefinition) -> [ResourceDefinition] {
    [resource]
      + resources.filter {
        $0.isStored && $0.storagePrefix == resource.storagePrefix && $0.kind != resource.kind
      }
  }
}
