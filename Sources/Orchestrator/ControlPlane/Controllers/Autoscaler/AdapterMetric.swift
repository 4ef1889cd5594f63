import KubeAPI
import Primitives

/// An autoscaler's metric of the type Pods, Object or External. An adapter, such as KEDA, serves its values.
///
/// | type | target | pods wanted |
/// |---|---|---|
/// | Pods | `averageValue` | as for a resource: see `UsageEstimate` |
/// | Object, External | `value` | ready pods × value / target |
/// | Object, External | `averageValue` | value / target |
///
/// Source: Kubernetes, "Horizontal Pod Autoscaling", scaling on custom metrics.
struct AdapterMetric: Sendable {
  enum Kind: String {
    case pods = "Pods"
    case object = "Object"
    case external = "External"
  }

  /// The adapter's items, or why there are none.
  typealias Answer = Result<[Value], AutoscalerFailure>

  let kind: Kind
  /// The metric's `pods`, `object` or `external` field, depending on its type.
  let source: Value
  let namespace: String

  var name: String { source["metric"]["name"].string ?? "" }
  /// The prefix of the API group: `external.metrics.k8s.io` or `custom.metrics.k8s.io`.
  var api: String { kind == .external ? "external" : "custom" }

  /// Nil unless the metric's type is Pods, Object or External.
  init?(_ metric: Value, namespace: String) {
    guard let kind = Kind(rawValue: metric["type"].string ?? "") else { return nil }
    (self.kind, self.namespace, source) = (kind, namespace, metric[kind.rawValue.lowercased()])
  }

  /// - Returns: the desired replica count, the metric's name in messages, and its entry in `status.currentMetrics`.
  func read(
    _ answer: Answer?, scale: Value, pods: [PodView], tolerance: ScalingTolerance, now: Timestamp
  ) throws(AutoscalerFailure) -> (replicas: Int64, name: String, value: Value) {
    let items = try items(in: answer)
    let (current, target) = (scale["spec"]["replicas"].integer ?? 0, source["target"])
    let isAverage = kind == .object ? target["type"] == "AverageValue" : target.has("averageValue")
    let field = isAverage ? "averageValue" : "value"
    guard let wanted = target[field].quantity, wanted > .zero else {
      throw AutoscalerFailure(
        "invalid \(kind.rawValue.lowercased()) metric source: neither a value target nor an average value target was set"
      )
    }
    // In thousandths, as Kubernetes counts.
    var amount = Int64(clamping: items.reduce(Int128(0)) { $0 + Int128($1.milliValue) })
    var title = "external metric \(name)(\(selectorText))"
    let replicas: Int64
    if kind == .pods {
      var samples: [String: Value] = [:]
      for item in items {
        samples[item.object] = ["containers": [["usage": ["": Value(Quantity(milli: item.milliValue))]]]]
      }
      let estimate = try UsageEstimate.make(
        "", container: nil, target: .amount(wanted), current: current, pods: pods, metrics: samples,
        tolerance: tolerance, now: now)
      (replicas, title) = (estimate.replicas, "pods metric \(name)")
      amount = estimate.average
    } else if isAverage {
      let existing = max(scale["status"]["replicas"].integer ?? 0, 0)
      let isNear = tolerance.allows(Double(amount) / (Double(wanted.milliValue) * Double(existing)))
      replicas = isNear ? existing : Int64(replicas: Double(amount) / Double(wanted.milliValue))
      let (quotient, remainder) = amount.quotientAndRemainder(dividingBy: max(existing, 1))
      amount = quotient + (remainder > 0 ? 1 : 0)
    } else {
      replicas = try Self.scaled(current, by: Double(amount) / Double(wanted.milliValue), pods, tolerance)
      if kind == .object { title = "\(source["describedObject"]["kind"].string ?? "") metric \(name)" }
    }
    var status = source
    status.remove("target")
    status["current"] = [field: Value(Quantity(milli: amount))]
    return (replicas, title, ["type": Value(kind.rawValue), kind.rawValue.lowercased(): status])
  }

  private static func scaled(_ current: Int64, by ratio: Double, _ pods: [PodView], _ tolerance: ScalingTolerance)
    throws(AutoscalerFailure) -> Int64
  {
    if current == 0 { return Int64(replicas: ratio) }
    if tolerance.allows(ratio) { return current }
    guard !pods.isEmpty else {
      throw AutoscalerFailure(
        "unable to calculate ready pods: no pods returned by selector while calculating replica count")
    }
    return Int64(replicas: ratio * Double(pods.count { $0.phase == .running && $0.isReady }))
  }

  /// A value that can't be read is a failure: as zero it would scale the workload down.
  private func items(in answer: Answer?) throws(AutoscalerFailure) -> [(object: String, milliValue: Int64)] {
    let unfetched = "unable to fetch metrics from \(api) metrics API: "
    let why: String
    switch answer ?? .success([]) {
    case .failure(let failure): why = unfetched + failure.message
    case .success(let items) where kind == .object && items.count != 1:
      why = unfetched + "the custom metrics API server returned \(items.count) results when we asked for exactly one"
    case .success([]): why = "no metrics returned from \(api) metrics API"
    case .success(let items):
      let values = items.compactMap { item in
        item["value"].quantity.map { (item["describedObject"]["name"].string ?? "", $0.milliValue) }
      }
      if values.count == items.count { return values }
      why = unfetched + QuantityError.malformed.message
    }
    switch kind {
    case .pods: throw AutoscalerFailure("unable to get metric \(name): \(why)")
    case .object:
      let object = source["describedObject"]
      let place = "\(object["kind"].string ?? "") on \(namespace) \(object["name"].string ?? "")"
      throw AutoscalerFailure("unable to get metric \(name): \(place)/\(why)")
    case .external:
      throw AutoscalerFailure("unable to get external metric \(namespace)/\(name)/\(selectorText): \(why)")
    }
  }

  /// The metric's selector as Kubernetes' messages print it.
  private var selectorText: String {
    let selector = source["metric"]["selector"]
    if selector.isNull { return "nil" }
    let labels = selector["matchLabels"].members.map { "\($0.key): \($0.value.string ?? "")," }.sorted().joined()
    let expressions = selector["matchExpressions"].elements.map {
      "LabelSelectorRequirement{Key:\($0["key"].string ?? ""),Operator:\($0["operator"].string ?? ""),"
        + "Values:[\($0["values"].strings.joined(separator: " "))],},"
    }
    return "&LabelSelector{MatchLabels:map[string]string{\(labels)},"
      + "MatchExpressions:[]LabelSelectorRequirement{\(expressions.joined())},}"
  }
}
