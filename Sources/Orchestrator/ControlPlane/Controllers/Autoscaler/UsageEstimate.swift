import KubeAPI
import Primitives

/// How many pods a metric asks for, given what the present ones use.
///
/// The whole is a proportion: pods that use twice as much as they should are to become twice as many. What makes it
/// long are pods that can't be counted on. Those without a measurement are taken for what moves the number least: idle
/// where more are wanted, busy where fewer are. Those that still start use more than they will; they count as idle, and
/// only where more are wanted. Amounts are whole thousandths and utilization is whole per cent, as in Kubernetes, because
/// the rounding can decide about a pod.
///
/// Source: Kubernetes, "Horizontal Pod Autoscaling", algorithm details.
struct UsageEstimate: Equatable {
  var replicas: Int64
  /// Of what the measured pods request; nil where the target is an amount.
  var percent: Int64?
  /// The measured pods' average, in thousandths.
  var average: Int64

  /// What one pod should use.
  enum Target: Equatable {
    case percentOfRequests(Int64)
    case amount(Quantity)
  }

  /// A new pod may be busy with starting for so long that its use of the processor says nothing.
  private static let startTime = Duration.seconds(300)
  /// A pod that hasn't been ready at all is told from one that is no longer ready by this.
  private static let firstReadiness = Duration.seconds(30)

  /// Sums over a group of pods, in thousandths.
  private struct Load {
    var pods: Int = 0
    var used: Int128 = 0
    var requested: Int128 = 0

    var average: Int64 { Int64(clamping: used / Int128(pods)) }
    var percent: Int64 { Int64(Int32(clamping: used * 100 / requested)) }

    mutating func add(used: Int128, requested: Int128) {
      self = Load(pods: pods + 1, used: self.used + used, requested: self.requested + requested)
    }

    func ratio(to target: Target) -> Double {
      switch target {
      case .percentOfRequests(let wanted): Double(percent) / Double(wanted)
      case .amount(let wanted): Double(average) / Double(wanted.milliValue)
      }
    }
  }

  /// - Parameters:
  ///   - container: counts this container alone; nil for all.
  ///   - current: how many pods are asked for now.
  ///   - pods: those of the workload.
  ///   - metrics: what metrics.k8s.io tells of them, by name.
  /// - Throws: why nothing can be said.
  static func make(
    _ resource: String, container: String?, target: Target, current: Int64, pods: [PodView],
    metrics: [String: Value], tolerance: ScalingTolerance, now: Timestamp
  ) throws(AutoscalerFailure) -> UsageEstimate {
    if pods.isEmpty { throw AutoscalerFailure("no pods returned by selector while calculating replica count") }
    let isUtilization: Bool = if case .amount = target { false } else { true }
    var load: Load = Load()
    // These are the requests of the pods without a usable sample.
    var (starting, unmeasured): ([Int128], [Int128]) = ([], [])
    for pod in pods where !pod.isBeingDeleted && pod.phase != .failed {
      let requested: Int128 = isUtilization ? try request(resource, container, pod) : 0
      let sample: Value = metrics[pod.name] ?? .null
      let usage: Int128? = used(resource, container, sample)
      if pod.phase == .pending || usage != nil && resource == "cpu" && isStarting(pod, sample, now) {
        starting.append(requested)
      } else if let usage {
        load.add(used: usage, requested: requested)
      } else {
        unmeasured.append(requested)
      }
    }
    let measuredPods: Int = load.pods
    guard measuredPods > 0 else {
      throw AutoscalerFailure("did not receive metrics for targeted pods (pods might be unready)")
    }
    if isUtilization {
      guard load.requested > 0 else { throw AutoscalerFailure("no metrics returned matched known pods") }
    } else {
      // An average needs no requests, so it includes the samples of pods that the cache lacks.
      for name in Set(metrics.keys).subtracting(pods.map(\.name)) {
        if let usage = used(resource, container, metrics[name] ?? .null) { load.add(used: usage, requested: 0) }
      }
    }
    var estimate = UsageEstimate(replicas: current, percent: isUtilization ? load.percent : nil, average: load.average)
    let ratio: Double = load.ratio(to: target)
    let assumed: [Int128] = ratio > 1 ? starting + unmeasured : unmeasured
    for requested in assumed { load.add(used: ratio > 1 ? 0 : fullUse(of: requested, target), requested: requested) }
    let cautious: Double = load.ratio(to: target)
    // Assumptions may dampen a change, but never cause or reverse one.
    guard ratio != 1, !tolerance.allows(cautious), (cautious > 1) == (ratio > 1) else { return estimate }
    let count: Int64 = Int64(replicas: cautious * Double(assumed.isEmpty ? measuredPods : load.pods))
    if assumed.isEmpty || (count > current) == (ratio > 1) { estimate.replicas = count }
    return estimate
  }

  /// What a pod that isn't measured is taken to use where fewer are wanted: what it requests, or the target.
  private static func fullUse(of requested: Int128, _ target: Target) -> Int128 {
    switch target {
    case .percentOfRequests(let percent): requested * Int128(max(percent, 100)) / 100
    case .amount(let quantity): Int128(quantity.milliValue)
    }
  }

  private static func request(_ resource: String, _ container: String?, _ pod: PodView) throws(AutoscalerFailure)
    -> Int128
  {
    if container == nil, !pod.object["spec"]["resources"]["requests"].members.isEmpty {
      guard let whole = pod.requests.find(resource) else {
        throw AutoscalerFailure("missing pod-level request for \(resource) in Pod \(pod.name)")
      }
      return Int128(whole.milliValue)
    }
    let sidecars = pod.initContainers.filter { $0["restartPolicy"] == "Always" }
    let counted: [Value] = (pod.containers + sidecars).filter { container == nil || $0["name"].string == container }
    if let container, counted.isEmpty { throw AutoscalerFailure("container \(container) not found in Pod \(pod.name)") }
    var sum: Int128 = 0
    for own in counted {
      guard let request = own["resources"]["requests"][resource].quantity else {
        throw AutoscalerFailure(
          "missing request for \(resource) in container \(own["name"].string ?? "") of Pod \(pod.name)")
      }
      sum += Int128(request.milliValue)
    }
    // The bound keeps the product with any percentage within 128 bits.
    return min(sum, Int128(Int64.max))
  }

  private static func used(_ resource: String, _ container: String?, _ sample: Value) -> Int128? {
    let containers = sample["containers"].elements.filter { container == nil || $0["name"].string == container }
    var sum: Int128 = 0
    for own in containers {
      guard let quantity = own["usage"][resource].quantity else { return nil }
      sum += Int128(quantity.milliValue)
    }
    return containers.isEmpty ? nil : sum
  }

  private static func isStarting(_ pod: PodView, _ sample: Value, _ now: Timestamp) -> Bool {
    guard let ready = pod.condition("Ready"), let began = pod.object["status"]["startTime"].timestamp
    else { return true }
    let changed: Timestamp = ready["lastTransitionTime"].timestamp ?? .distantPast
    let isReady = ready["status"] != "False"
    guard now.since(began) < startTime else { return !isReady && changed.since(began) < firstReadiness }
    // A measurement that began before the pod was ready tells of its start.
    let taken = sample["timestamp"].timestamp ?? now
    return !isReady || taken.since(changed) < GoDuration.parse(sample["window"].string ?? "") ?? .zero
  }
}

/// Why an autoscaler can't tell how many pods there should be.
struct AutoscalerFailure: MessageError {
  var message: String
  var cause: (any Error)?
  init(_ message: String) { self.message = message }
}
