import KubeAPI

/// A quota, read.
public struct QuotaView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  /// What its author wants to be bounded.
  public var wanted: ResourceAmounts { ResourceAmounts(object["spec"]["hard"]) }
  /// What was to be bounded when it was last counted: nothing before the first time.
  public var hard: ResourceAmounts { ResourceAmounts(object["status"]["hard"]) }
  public var used: ResourceAmounts { ResourceAmounts(object["status"]["used"]) }

  // MARK: Counting

  /// Whether `used` says something of all that is to be bounded.
  public var isCounted: Bool {
    let (hard, used) = (hard, used)
    return wanted.amounts.allSatisfy { hard.find($0.name) == $0.amount && used.find($0.name) != nil }
  }

  /// The kinds whose objects use what is to be bounded.
  public var resources: Set<GroupResource> { Set(wanted.amounts.map { QuotaResources.resource(using: $0.name) }) }

  /// Whether ResourceClaims count too, by ``ExtendedResourceQuota``.
  public func boundsExtendedResources(in version: KubernetesVersion) -> Bool {
    version.has(.draExtendedResource)
      && wanted.amounts.contains { $0.name.hasPrefix("requests.") && $0.name.contains("/") }
  }

  /// What objects of one kind use of what is to be bounded; zero of what they don't use.
  public func usage(of objects: some Sequence<Value>, _ resource: GroupResource, extended: ExtendedResourceQuota? = nil)
    -> ResourceAmounts
  {
    var total = ResourceAmounts()
    let stuck: Set<Substring> = stuckPods
    for object in objects where concerns(object, resource) {
      total.add(Self.counted(QuotaUsage.of(object, resource, extended: extended), of: object, stuckPods: stuck))
    }
    var usage = ResourceAmounts()
    for (name, _) in wanted.amounts { usage[name] = total[name] }
    return usage
  }

  /// The quota with a new count.
  public func counted(_ used: ResourceAmounts) -> Value {
    var quota = object
    quota["status"] = [:]
    quota["status"]["hard"] = quota["spec"]["hard"]
    quota["status"]["used"] = used.value
    return quota
  }

  /// The quota with a new count of some kinds. The usage of the `uncounted` kinds stays as it is, or unknown.
  package func counted(_ new: ResourceAmounts, except uncounted: Set<GroupResource>) -> Value {
    var merged: ResourceAmounts = ResourceAmounts()
    let old: ResourceAmounts = used
    for (name, _) in wanted.amounts {
      if !uncounted.contains(QuotaResources.resource(using: name)) {
        merged[name] = new[name]
      } else if let known = old.find(name) {
        merged[name] = known
      }
    }
    return counted(merged)
  }

  // MARK: Scopes

  /// Whether it is about an object. One with scopes is about the pods, or the claims, that are in all of them.
  public func concerns(_ object: Value, _ resource: GroupResource) -> Bool {
    let spec = self.object["spec"]
    let scopes: [Value] = spec["scopes"].elements.map { ["scopeName": $0, "operator": "Exists"] }
    let requirements = scopes + spec["scopeSelector"]["matchExpressions"].elements
    return requirements.allSatisfy { requirement in
      guard requirement["scopeName"] == "VolumeAttributesClass" else {
        return resource == QuotaResources.pods && Self.isMet(requirement, by: PodView(object))
      }
      // While its volume is modified, a claim counts for the class that it has and for the one that it gets.
      let status = object["status"]
      let names = [
        object["spec"]["volumeAttributesClassName"], status["currentVolumeAttributesClassName"],
        status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
      ].compactMap(\.string).filter { !$0.isEmpty }
      return resource == QuotaResources.claims
        && (names.isEmpty ? [""] : names).contains { Self.isMet(requirement, byClass: $0) }
    }
  }

  /// - Parameter name: empty for an object without a class.
  private static func isMet(_ requirement: Value, byClass name: String) -> Bool {
    switch requirement["operator"] {
    case "In": requirement["values"].strings.contains(name)
    case "NotIn": !requirement["values"].strings.contains(name)
    case "Exists": !name.isEmpty
    default: name.isEmpty
    }
  }

  private static func isMet(_ requirement: Value, by pod: PodView) -> Bool {
    let spec = pod.object["spec"]
    switch requirement["scopeName"] {
    case "Terminating": return !spec["activeDeadlineSeconds"].isNull
    case "NotTerminating": return spec["activeDeadlineSeconds"].isNull
    case "BestEffort": return pod.qosClass == .bestEffort
    case "NotBestEffort": return pod.qosClass != .bestEffort
    case "CrossNamespacePodAffinity":
      return looksAbroad(spec["affinity"]["podAffinity"]) || looksAbroad(spec["affinity"]["podAntiAffinity"])
    case "PriorityClass": return isMet(requirement, byClass: spec["priorityClassName"].string ?? "")
    default: return false
    }
  }

  /// Whether one of an affinity's terms asks for pods of other namespaces.
  private static func looksAbroad(_ affinity: Value) -> Bool {
    let terms =
      affinity["requiredDuringSchedulingIgnoredDuringExecution"].elements
      + affinity["preferredDuringSchedulingIgnoredDuringExecution"].elements.map { $0["podAffinityTerm"] }
    return terms.contains { !$0["namespaces"].isEmpty || !$0["namespaceSelector"].isNull }
  }
}
