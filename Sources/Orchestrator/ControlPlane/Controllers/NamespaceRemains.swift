import KubeAPI
import KubeClient

/// What a namespace that is being deleted still holds, in the conditions in which Kubernetes tells it: who wonders why
/// a namespace doesn't go looks there.
struct NamespaceRemains {
  /// How many objects of a kind, by `pods.` or `deployments.apps`.
  private var resources: [String: Int] = [:]
  /// How many objects each finalizer holds.
  private var finalizers: [String: Int] = [:]
  /// What the API server said where it refused; one answer a kind.
  private var refusals: [String: StatusError] = [:]
  /// The types that have objects left, or that the API server refused to list.
  private(set) var types: Set<ResourceType> = []
  /// The aggregated APIs that didn't say which kinds they have. They may store objects of the namespace.
  var undiscovered: [GroupVersion: StatusError] = [:]
  var refusal: StatusError? { refusals.min { $0.key < $1.key }?.value }

  private static let discoveryFailure: String = "NamespaceDeletionDiscoveryFailure"

  static func awaitsDiscovery(_ namespace: Value) -> Bool {
    namespace["status"]["conditions"].elements.contains {
      $0["type"].string == discoveryFailure && $0["status"] == "True"
    }
  }

  /// Notes that something of a type could not be deleted.
  mutating func add(_ refusal: StatusError, of type: ResourceType) {
    types.insert(type)
    if refusals[type.plural] == nil { refusals[type.plural] = refusal }
  }

  /// Takes in the objects of a type that were found in the namespace. Those that nobody has deleted yet don't count.
  mutating func add(_ objects: [Value], of type: ResourceType) {
    if !objects.isEmpty { types.insert(type) }
    for object in objects.map(AnyObjectView.init) where object.isBeingDeleted {
      resources["\(type.plural).\(type.kind.group)", default: 0] += 1
      for finalizer in object.finalizers { finalizers[finalizer, default: 0] += 1 }
    }
  }

  /// Sets the namespace's conditions. A namespace that is about to disappear needs none.
  ///
  /// - Returns: whether they say something new.
  func tell(in namespace: inout Value, now: Timestamp) -> Bool {
    let isHeld: Bool =
      !resources.isEmpty || !refusals.isEmpty || !undiscovered.isEmpty || !namespace["metadata"]["finalizers"].isEmpty
      || namespace["spec"]["finalizers"].strings.contains { $0 != "kubernetes" }
    if !isHeld, namespace["status"]["conditions"].isEmpty { return false }
    var isNew = false
    func set(_ type: String, _ isTrue: Bool, _ reason: String, _ message: String) {
      let isChanged = namespace.setCondition(
        type, status: isTrue ? "True" : "False", reason: reason, message: message, now: now)
      isNew = isNew || isChanged
    }
    if undiscovered.isEmpty {
      set(Self.discoveryFailure, false, "ResourcesDiscovered", "All resources successfully discovered")
    } else {
      let texts: [String] = undiscovered.map { "\($0.key.group)/\($0.key.version): \($0.value.message)" }.sorted()
      set(
        Self.discoveryFailure, true, "DiscoveryFailed",
        "Discovery failed for some groups, \(texts.count) failing: \(texts.joined(separator: ", "))")
    }
    set(
      "NamespaceDeletionGroupVersionParsingFailure", false, "ParsedGroupVersions",
      "All legacy kube types successfully parsed")
    if refusals.isEmpty {
      set(
        "NamespaceDeletionContentFailure", false, "ContentDeleted",
        "All content successfully deleted, may be waiting on finalization")
    } else {
      let texts = refusals.values.map(\.message).sorted().joined(separator: ", ")
      set(
        "NamespaceDeletionContentFailure", true, "ContentDeletionFailed",
        "Failed to delete all resource types, \(refusals.count) remaining: \(texts)")
    }
    if resources.isEmpty {
      set("NamespaceContentRemaining", false, "ContentRemoved", "All content successfully removed")
    } else {
      set(
        "NamespaceContentRemaining", true, "SomeResourcesRemain",
        "Some resources are remaining: \(Self.list(resources, "has"))")
    }
    if finalizers.isEmpty {
      set(
        "NamespaceFinalizersRemaining", false, "ContentHasNoFinalizers",
        "All content-preserving finalizers finished")
    } else {
      set(
        "NamespaceFinalizersRemaining", true, "SomeFinalizersRemain",
        "Some content in the namespace has finalizers remaining: \(Self.list(finalizers, "in"))")
    }
    return isNew
  }

  private static func list(_ counts: [String: Int], _ word: String) -> String {
    counts.sorted { $0.key < $1.key }.map { "\($0.key) \(word) \($0.value) resource instances" }
      .joined(separator: ", ")
  }
}
