/// Decides when a node is under pressure, and when a pod has to be evicted.
///
/// ## The problem
/// A full disk stops every pod and the store, and when memory runs out the kernel kills processes of its own choosing.
/// The node must act before that, and must not flap each time a measurement crosses a threshold.
///
/// ## The design
/// The tracker is a value without I/O or clock. The shell (``EvictionManager``) measures, and calls ``shortages(_:)``.
/// While disk space is low, the shell removes files that no pod needs and measures again. Only then does it call
/// ``decide(_:now:)``, which returns the node's conditions and the shortage for which one pod must be evicted.
///
/// Three rules keep it steady. A threshold that evicts stays met until its minimum reclaim is free, too. A soft threshold
/// evicts only when it has been met for its grace period. A condition outlasts its threshold by the transition period.
///
/// ## A worked example
/// With `nodefs.available<5Gi` and a minimum reclaim of 1Gi, 4Gi are free. If removing unused images frees 2Gi, nothing
/// else happens. If it frees nothing, the node reports DiskPressure and evicts a pod at each check until 6Gi are free.
/// It admits pods again five minutes later.
///
/// ## What is left out
/// ``EvictionRanking`` chooses the pod to evict. Source: Kubernetes, "Node-pressure Eviction".
struct PressureTracker: Sendable {
  struct Measurement: Sendable {
    var available: Int64
    var capacity: Int64
  }

  /// A threshold that is met.
  struct Shortage: Sendable {
    var signal: EvictionSignal
    var isHard: Bool
    var threshold: Int64
    var available: Int64
    /// How much has to be freed to end it; more than zero.
    var missing: Int64
  }

  struct Decision: Sendable {
    var conditions: Set<Pressure> = []
    /// The shortage for which a pod must be evicted now; nil if there is none.
    var eviction: Shortage?
  }

  private struct Key: Hashable {
    var signal: EvictionSignal
    var isHard: Bool
  }

  let policy: EvictionPolicy
  /// The thresholds that were met at the last decision, and since when without a break.
  private var metSince: [Key: Duration] = [:]
  /// Those of them whose grace period was over. Only these hold until the minimum reclaim is free.
  private var due: Set<Key> = []
  /// When a threshold of each condition was met last.
  private var lastMet: [Pressure: Duration] = [:]

  init(_ policy: EvictionPolicy) { self.policy = policy }

  /// The thresholds that are met, the most urgent first.
  func shortages(_ measurements: [EvictionSignal: Measurement]) -> [Shortage] {
    var shortages: [Shortage] = []
    for signal in EvictionSignal.allCases {
      // Some file systems don't count inodes.
      guard let measured = measurements[signal], measured.capacity > 0 else { continue }
      for (isHard, thresholds) in [(true, policy.hard), (false, policy.soft)] {
        guard let threshold = thresholds[signal]?.of(measured.capacity), threshold > 0 else { continue }
        let goal = threshold + (policy.minimumReclaim[signal]?.of(measured.capacity) ?? 0)
        let wasDue: Bool = due.contains(Key(signal: signal, isHard: isHard))
        guard measured.available < (wasDue ? goal : threshold) else { continue }
        shortages.append(
          Shortage(
            signal: signal, isHard: isHard, threshold: threshold, available: measured.available,
            missing: goal - measured.available))
      }
    }
    return shortages
  }

  /// - Parameter now: a reading of a monotonic clock.
  mutating func decide(_ measurements: [EvictionSignal: Measurement], now: Duration) -> Decision {
    var decision = Decision()
    var met: [Key: Duration] = [:]
    for shortage in shortages(measurements) {
      let key = Key(signal: shortage.signal, isHard: shortage.isHard)
      let since = metSince[key] ?? now
      met[key] = since
      lastMet[shortage.signal.pressure] = now
      decision.conditions.insert(shortage.signal.pressure)
      let isDue = shortage.isHard || now - since >= policy.gracePeriods[shortage.signal] ?? .zero
      guard isDue else { continue }
      due.insert(key)
      if decision.eviction == nil { decision.eviction = shortage }
    }
    due.formIntersection(met.keys)
    metSince = met
    for (pressure, time) in lastMet where now - time < policy.transitionPeriod { decision.conditions.insert(pressure) }
    return decision
  }

  /// The grace period for the containers of an evicted pod, in seconds.
  func graceSeconds(for shortage: Shortage, asked: Int64) -> Int64 {
    let least = PodLifecycle.Limits.evictionGraceSeconds
    if shortage.isHard || policy.gracePeriods[shortage.signal] == .zero { return least }
    return max(least, policy.maxPodGraceSeconds < 0 ? asked : min(asked, policy.maxPodGraceSeconds))
  }
}
