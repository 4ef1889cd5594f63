import HostEnvironment
import KubeAPI
import KubeClient
import Primitives

/// The pods that fit nowhere, what they wait for, and how soon each may be tried again.
///
/// An event wakes the pods that it may help, and may be wrong about that. So each pod has a pause after an attempt, the
/// longer the more it has had. Where little happens the pause is over before anything wakes it.
///
/// Pods wake by priority, and then in the order in which they began to wait. The first few skip their pause, or a pod
/// that has waited long would lose free room to a newer one, whose pause is shorter.
struct UnschedulablePods {
  typealias Instant = MonotonicTime
  typealias Woken = (key: ObjectKey, delay: Duration)

  private struct Entry {
    /// The negated priority, and the number of the pod's arrival. The lowest rank goes first.
    var rank: (Int64, Int)
    var attempts: Int
    var endOfPause: Instant
    /// Nil once the pod is woken.
    var needs: PodNeeds?
    var claims: [String]
    var lastEvent: (message: String, time: Instant)?
  }

  /// How many of the pods that one event wakes skip their pause.
  static let promptPods: Int = 8
  /// Bounds the cost of pods that a busy cluster wakes in vain again and again.
  static let skipsPerSecond: Int = 64
  static let firstPause = Duration.milliseconds(100)
  /// Kubernetes' own default.
  static let longestPause = Duration.seconds(10)
  /// How often an unchanged failure gets an Event: as often as kube-scheduler tries a pod without a cause.
  static let eventInterval: Duration = .seconds(300)

  private var entries: [ObjectKey: Entry] = [:]
  /// Those that nothing has woken since their last attempt.
  private var asleep: [PodNeeds: Set<ObjectKey>] = [:]
  /// The same, by the keys of their PersistentVolumeClaims.
  private var byClaim: [String: Set<ObjectKey>] = [:]
  private var arrivals: Int = 0
  /// The pauses that were skipped in the second before `endOfSecond`.
  private var skips: Int = 0
  private var endOfSecond: Instant?

  var count: Int { entries.count }
  var isAnyAsleep: Bool { !asleep.isEmpty }

  func contains(_ key: ObjectKey) -> Bool { entries[key] != nil }

  /// Notes an attempt that was in vain.
  mutating func add(_ key: ObjectKey, needs: PodNeeds, claims: [String] = [], now: Instant) {
    endSleep(of: key)
    let attempts: Int = (entries[key]?.attempts ?? 0) + 1
    let pause: Duration = backoffDelay(first: Self.firstPause, doublings: attempts - 1, last: Self.longestPause)
    if attempts == 1 { arrivals += 1 }
    entries[key] = Entry(
      rank: entries[key]?.rank ?? (-needs.priority, arrivals), attempts: attempts, endOfPause: now + pause,
      needs: needs, claims: claims, lastEvent: entries[key]?.lastEvent)
    asleep[needs, default: []].insert(key)
    for claim in claims { byClaim[claim, default: []].insert(key) }
  }

  mutating func remove(_ key: ObjectKey) {
    endSleep(of: key)
    entries[key] = nil
  }

  /// Returns the pods to be tried again, and after what time. Each is named once after each attempt.
  mutating func wake(now: Instant, where mayHelp: (PodNeeds) -> Bool = { _ in true }) -> [Woken] {
    wake(asleep.flatMap { mayHelp($0.key) ? $0.value : [] }, now: now)
  }

  mutating func wake(usersOf claim: String, now: Instant) -> [Woken] { wake(Array(byClaim[claim] ?? []), now: now) }

  mutating func wake(_ keys: [ObjectKey], now: Instant) -> [Woken] {
    var woken: [Woken] = inOrder(keys.compactMap { key in endSleep(of: key).map { (key, max(.zero, $0 - now)) } })
    if now >= endOfSecond ?? now { (skips, endOfSecond) = (0, now + .seconds(1)) }
    for index in woken.indices.prefix(Self.promptPods) where woken[index].delay > .zero && skips < Self.skipsPerSecond {
      woken[index].delay = .zero
      skips += 1
    }
    return woken
  }

  func inOrder(_ woken: [Woken]) -> [Woken] {
    if woken.count < 2 { return woken }
    return woken.map { (pod: $0, rank: entries[$0.key]?.rank ?? (0, 0)) }.sorted { $0.rank < $1.rank }.map(\.pod)
  }

  /// - Returns: whether the message is new, or due again.
  mutating func noteEvent(_ message: String, for key: ObjectKey, now: Instant) -> Bool {
    if let last = entries[key]?.lastEvent, last.message == message, now - last.time < Self.eventInterval {
      return false
    }
    entries[key]?.lastEvent = (message, now)
    return true
  }

  /// - Returns: the end of the pod's pause; nil if it was not asleep.
  @discardableResult
  private mutating func endSleep(of key: ObjectKey) -> Instant? {
    guard let entry: Entry = entries[key], let needs: PodNeeds = entry.needs else { return nil }
    entries[key]?.needs = nil
    asleep.remove(key, at: needs)
    for claim in entry.claims { byClaim.remove(key, at: claim) }
    return entry.endOfPause
  }
}
