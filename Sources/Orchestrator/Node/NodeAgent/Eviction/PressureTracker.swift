/// Decides when a node is under pressure, and when a pod has to go for it.
///
/// ## The problem
/// A full disk stops every pod and the store, and without memory the kernel kills whom it likes. The node must act
/// before that, and not change its mind each time a number crosses a line.
///
/// ## The design
/// A value without I/O or clock. The shell (``EvictionManager``) measures, and asks ``shortages(_:)``. While a disk is
/// short it removes what no pod needs and measures again. Only what is still short then goes to
/// ``decide(_:now:)``, which answers with the node's conditions and the shortage for which one pod must go.
///
/// Three rules keep it steady. A threshold that is met stays so until its minimum reclaim is free, too. A soft threshold
/// evicts only when it has been met for its grace period. A condition outlasts its threshold by the transition period.
///
/// ## A worked example
/// With `nodefs.available<5Gi` and a minimum reclaim of 1Gi, 4Gi are free. Unused images give 2Gi: nothing else happens.
/// Had they given nothing, the node would say DiskPressure and evict a pod at each look until 6Gi are free. It takes
/// pods again five minutes later.
///
/// ## What is left out
/// Which pod goes: ``EvictionRanking``. Source: Kubernetes, "Node-pressure Eviction".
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
    /// Why a pod has to go now; nil if none has to.
    var eviction: Shortage?
  }

  private struct Key: Hashable {
    var signal: EvictionSignal
    var isHard: Bool
  }

  let policy: EvictionPolicy
  /// The thresholds that were met at the last decision, and since when without a break.
  private var metSince: [Key: Duration] = [:]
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
        let wasMet = metSince[Key(signal: signal, isHard: isHard)] != nil
        guard measured.available < (wasMet ? goal : threshold) else { continue }
        shortages.append(
          Shortage(
            signal: signal, isHard: isHard, threshold: threshold, available: measured.available,
            missing: goal - measured.available))
      }
    }
    return shortages
  }

  /// - Parameter now: of a clock that only goes on.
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
      if isDue, decision.eviction == nil { decision.eviction = shortage }
    }
    metSince = met
    for (pressure, time) in lastMet where now - time < policy.transitionPeriod { decision.conditions.insert(pressure) }
    return decision
  }

  /// What the containers of a pod that goes get to stop, in seconds.
  func graceSeconds(for shortage: Shortage, asked: Int64) -> Int64 {
    let least = PodLifecycle.Limits.evictionGraceSeconds
    if shortage.isHard { return least }
    return max(least, policy.maxPodGraceSeconds < 0 ? asked : min(asked, policy.maxPodGraceSeconds))
  }
}
