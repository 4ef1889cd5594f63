import KubeAPI

/// All limit ranges of a namespace: what they give new objects, and what they refuse.
/// Source: Kubernetes, "Limit Ranges".
public struct LimitRanges: Sendable {
  /// The annotation that tells what a pod was given.
  public static let annotation = "kubernetes.io/limit-ranger"

  private let items: [Value]

  public init(_ ranges: [Value]) { items = ranges.flatMap { $0["spec"]["limits"].elements } }

  // MARK: Defaults

  /// Gives a pod's containers the requests and limits that they don't name, and notes in the pod which.
  ///
  /// It stops once it has added `Value.Limits.requestBytes`. `Value.checkGrowth` refuses such a pod.
  public func complete(_ pod: inout Value) {
    let defaults = [("requests", "request", defaults("defaultRequest")), ("limits", "limit", defaults("default"))]
    var notes: [String] = []
    var budget = Value.Limits.requestBytes
    for (list, title) in [("containers", "container"), ("initContainers", "init container")] {
      for index in pod["spec"][list].elements.indices where budget >= 0 {
        let name = pod["spec"][list][index]["name"].string ?? ""
        for (map, noun, amounts) in defaults {
          let given = amounts.filter {
            pod["spec"][list][index]["resources"][map].setDefault($0.key, to: $0.value)
          }
          guard !given.isEmpty else { continue }
          budget -= given.reduce(0) { $0 + $1.key.utf8.count + 4 }
          notes.append("\(given.map(\.key).sorted().joined(separator: ", ")) \(noun) for \(title) \(name)")
        }
      }
    }
    guard !notes.isEmpty else { return }
    pod["metadata"]["annotations"][Self.annotation] = Value(
      "LimitRanger plugin set: " + notes.joined(separator: "; "))
  }

  /// Of several ranges that name a resource the first one counts.
  private func defaults(_ map: String) -> [Value.Object.Member] {
    var defaults: Value = [:]
    for item in items where item["type"] == "Container" {
      for amount in item[map].members { defaults.setDefault(amount.key, to: amount.value) }
    }
    return defaults.members
  }

  // MARK: Bounds

  /// Why a pod, or one of its containers, may not ask for what it does; nil where it may.
  public func refusal(of pod: PodView) -> String? {
    refusal { item in
      switch item["type"] {
      case "Container":
        Self.bounded(pod.containers + pod.initContainers) { container in
          let resources = container["resources"]
          return Self.problems(
            item, requests: ResourceAmounts(resources["requests"]), limits: ResourceAmounts(resources["limits"]))
        }
      case "Pod": Self.problems(item, ofPod: pod.object)
      default: []
      }
    }
  }

  /// Why a claim may not be of its size; nil where it may. Claims have no limits.
  public func refusal(of claim: VolumeClaimView) -> String? {
    let requests = ResourceAmounts(claim.object["spec"]["resources"]["requests"])
    return refusal { item in
      item["type"] == "PersistentVolumeClaim" ? Self.problems(item, requests: requests, limits: nil) : []
    }
  }

  private func refusal(_ problems: (Value) -> [String]) -> String? {
    let problems = Self.bounded(items, problems)
    return problems.isEmpty ? nil : FieldError.aggregate(problems)
  }

  /// As `flatMap`, with as many problems as an answer lists: each container can break each bound.
  private static func bounded<Element>(_ elements: [Element], _ problems: (Element) -> [String]) -> [String] {
    var found: [String] = []
    for element in elements where found.count < FieldErrors.Limits.listed {
      found += problems(element).prefix(FieldErrors.Limits.listed - found.count)
    }
    return found
  }

  /// A limit range bounds what the user asks for, so the overhead of the runtime class doesn't count.
  private static func problems(_ item: Value, ofPod pod: Value) -> [String] {
    var pod: Value = pod
    pod["spec"].remove("overhead")
    return problems(item, requests: PodView(pod).requests, limits: PodView(pod).limits)
  }

  private static func problems(_ item: Value, requests: ResourceAmounts, limits: ResourceAmounts?) -> [String] {
    let type = item["type"].string ?? ""
    var problems: [String?] = []
    for (name, least) in ResourceAmounts(item["min"]).amounts {
      problems.append(
        problem(
          "minimum \(name) usage per \(type) is \(least)",
          [("request", requests.find(name)), ("limit", limits?.find(name))]
        ) { $0 >= least })
    }
    for (name, most) in ResourceAmounts(item["max"]).amounts {
      let request = ("request", requests.find(name))
      problems.append(
        problem(
          "maximum \(name) usage per \(type) is \(most)",
          limits == nil ? [request] : [("limit", limits?.find(name)), request]
        ) { $0 <= most })
    }
    for (name, most) in ResourceAmounts(item["maxLimitRequestRatio"]).amounts where limits != nil {
      problems.append(
        problem(
          "\(name) max limit to request ratio per \(type) is \(most)", most, request: requests[name],
          limit: limits?[name] ?? .zero))
    }
    return problems.compactMap { $0 }
  }

  /// - Parameter amounts: what is asked for; the first of them must be.
  private static func problem(
    _ bound: String, _ amounts: [(noun: String, amount: Quantity?)], isAllowed: (Quantity) -> Bool
  ) -> String? {
    if amounts[0].amount == nil { return "\(bound).  No \(amounts[0].noun) is specified" }
    for case (let noun, let amount?) in amounts where !isAllowed(amount) {
      return "\(bound), but \(noun) is \(amount)"
    }
    return nil
  }

  private static func problem(_ bound: String, _ most: Quantity, request: Quantity, limit: Quantity) -> String? {
    if request.isZero { return "\(bound), but no request is specified or request is 0" }
    if limit.isZero { return "\(bound), but no limit is specified or limit is 0" }
    let ratio = limit.ratio(to: request)
    return ratio > most ? "\(bound), but provided ratio is \(ratio.fixedPoint)" : nil
  }
}
