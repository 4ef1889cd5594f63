import KubeAPI
import Primitives

/// How many pods a metric asks for, given what the present ones use.
///
/// The whole is a proportion: pods that use twice as much as they should are to become twice as many. What makes it
/// long are pods that can't be counted on. Those without a measurement are taken for what moves the number least: idle
/// where more are wanted, busy where fewer are. Those that still start use more than they will; they count as idle, and
/// only where more are wanted. Sums are of whole nano-units, so that equal amounts are equal.
///
/// Source: Kubernetes, "Horizontal Pod Autoscaling", algorithm details.
struct UsageEstimate: Equatable {
  var replicas: Int64
  /// Of what the measured pods request; nil where the target is an amount.
  var percent: Int64?
  /// Of the measured pods.
  var average: Quantity

  /// What one pod should use.
  enum Target: Equatable {
    case percentOfRequests(Int64)
    case amount(Quantity)
  }

  /// A new pod may be busy with starting for so long that its use of the processor says nothing.
  private static let startTime = Duration.seconds(300)
  /// A pod that hasn't been ready at all is told from one that is no longer ready by this.
  private static let firstReadiness = Duration.seconds(30)

  /// What a pod uses, and what it should.
  private struct Share {
    var used: Int128
    var wanted: Int128
  }

  /// A share counts no more than ten million millions of the unit: what people may ask for is beyond any machine, and a
  /// sum of it beyond any number.
  private static let largestShare = Int128(10_000_000_000_000) * 1_000_000_000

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
    var measured: [Share] = []
    var starting: [Share] = []
    var unknown: [Share] = []
    for pod in pods where !pod.isBeingDeleted && !pod.isFinished {
      var share = Share(used: 0, wanted: try wanted(resource, container, target, pod))
      let sample = metrics[pod.name]
      guard pod.phase != .pending else {
        starting.append(share)
        continue
      }
      guard let sample, let used = used(resource, container, sample) else {
        unknown.append(share)
        continue
      }
      share.used = used
      if resource == "cpu", isStarting(pod, sample, now) { starting.append(share) } else { measured.append(share) }
    }
    let used = measured.reduce(0) { $0 + $1.used }
    let wanted = measured.reduce(0) { $0 + $1.wanted }
    guard wanted > 0 else {
      throw AutoscalerFailure("did not receive metrics for targeted pods (pods might be unready)")
    }
    var estimate = UsageEstimate(
      replicas: current, percent: nil, average: Quantity(nanoUnits: used / Int128(measured.count)))
    if case .percentOfRequests(let percent) = target {
      estimate.percent = Int64(clamping: used * Int128(percent) / wanted)
    }
    let isMore = used > wanted
    if isMore {
      measured += starting.map { Share(used: 0, wanted: $0.wanted) } + unknown
    } else {
      measured += unknown.map { Share(used: full($0, target), wanted: $0.wanted) }
    }
    estimate.replicas = replicas(for: measured, isMore: isMore, current: current, tolerance)
    return estimate
  }

  private static func replicas(for shares: [Share], isMore: Bool, current: Int64, _ tolerance: ScalingTolerance)
    -> Int64
  {
    let used = shares.reduce(0) { $0 + $1.used }
    let wanted = shares.reduce(0) { $0 + $1.wanted }
    // What can't be counted on may not turn more into fewer.
    guard !tolerance.allows(Double(used) / Double(wanted)), (used > wanted) == isMore else { return current }
    let (quotient, remainder) = (used * Int128(shares.count)).quotientAndRemainder(dividingBy: wanted)
    let count = Int64(clamping: quotient + (remainder > 0 ? 1 : 0))
    return isMore ? max(count, current) : min(count, current)
  }

  /// What a pod that isn't measured is taken to use where fewer are wanted: what it requests, or the target.
  private static func full(_ share: Share, _ target: Target) -> Int128 {
    guard case .percentOfRequests(let percent) = target, percent < 100 else { return share.wanted }
    return share.wanted * 100 / Int128(percent)
  }

  private static func wanted(
    _ resource: String, _ container: String?, _ target: Target, _ pod: PodView
  ) throws(AutoscalerFailure) -> Int128 {
    switch target {
    case .amount(let quantity): return min(quantity.nanoUnits, largestShare)
    case .percentOfRequests(let percent):
      var sum: Int128 = 0
      let sidecars = pod.initContainers.filter { $0["restartPolicy"] == "Always" }
      for own in pod.containers + sidecars where container == nil || own["name"].string == container {
        guard let request = own["resources"]["requests"][resource].quantity else {
          throw AutoscalerFailure(
            "missing request for \(resource) in container \(own["name"].string ?? "") of Pod \(pod.name)")
        }
        sum = min(sum + request.nanoUnits, largestShare)
      }
      return min(sum * Int128(percent) / 100, largestShare)
    }
  }

  private static func used(_ resource: String, _ container: String?, _ sample: Value) -> Int128? {
    let containers = sample["containers"].elements.filter { container == nil || $0["name"].string == container }
    var sum: Int128 = 0
    for own in containers {
      guard let quantity = own["usage"][resource].quantity else { return nil }
      sum = min(sum + quantity.nanoUnits, largestShare)
    }
    return containers.isEmpty ? nil : sum
  }

  private static func isStarting(_ pod: PodView, _ sample: Value, _ now: Timestamp) -> Bool {
    guard let ready = pod.condition("Ready"), let began = pod.object["status"]["startTime"].timestamp,
      let changed = ready["lastTransitionTime"].timestamp
    else { return true }
    let isReady = ready["status"] == "True"
    guard now.since(began) < startTime else { return !isReady && changed.since(began) < firstReadiness }
    // A measurement that began before the pod was ready tells of its start.
    let taken = sample["timestamp"].timestamp ?? now
    return !isReady || taken.since(changed) < window(sample)
  }

  /// The time over which a sample was taken, in Go's notation: `10s`, `1m2.5s`.
  private static func window(_ sample: Value) -> Duration {
    var seconds = 0.0
    var number = ""
    for character in sample["window"].string ?? "" {
      switch character {
      case "h": seconds += 3_600 * (Double(number) ?? 0)
      case "m": seconds += 60 * (Double(number) ?? 0)
      case "s": seconds += Double(number) ?? 0
      default:
        number.append(character)
        continue
      }
      number = ""
    }
    return .seconds(min(seconds, 3_600))
  }
}

/// Why an autoscaler can't tell how many pods there should be.
struct AutoscalerFailure: MessageError {
  var message: String
  var cause: (any Error)?
  init(_ message: String) { self.message = message }
}
