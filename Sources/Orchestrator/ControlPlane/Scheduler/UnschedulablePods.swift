import HostEnvironment
import KubeClient
import Primitives

/// The pods that fit nowhere, and how soon each may be tried again.
///
/// Whatever may help one of them wakes them all: where pods come and go by the hundred, a scheduler would do nothing but
/// try its thousands of waiting ones. So each has a pause after an attempt, the longer the more it has had. Where little
/// happens the pause is over before anything wakes it.
struct UnschedulablePods {
  typealias Instant = MonotonicTime

  private var pauses: [ObjectKey: (attempts: Int, end: Instant)] = [:]
  /// Those that nothing has woken since their last attempt.
  private var asleep: Set<ObjectKey> = []
  /// Those of them with pod affinity or spread constraints: the binding of another pod may make them fit.
  private var waitingForPods: Set<ObjectKey> = []

  static let firstPause = Duration.milliseconds(100)
  /// Kubernetes' own default.
  static let longestPause = Duration.seconds(10)

  var count: Int { pauses.count }

  func contains(_ key: ObjectKey) -> Bool { pauses[key] != nil }

  /// Notes an attempt that was in vain.
  mutating func add(_ key: ObjectKey, isWaitingForPods: Bool = false, now: Instant) {
    let attempts = (pauses[key]?.attempts ?? 0) + 1
    let pause = backoffDelay(first: Self.firstPause, doublings: attempts - 1, last: Self.longestPause)
    pauses[key] = (attempts, now + pause)
    asleep.insert(key)
    if isWaitingForPods { waitingForPods.insert(key) }
  }

  mutating func remove(_ key: ObjectKey) {
    pauses[key] = nil
    asleep.remove(key)
    waitingForPods.remove(key)
  }

  /// Wakes all, or only those that wait for other pods, and says which are to be tried again after what time. Each
  /// is named once after each attempt.
  mutating func wake(onlyWaitingForPods: Bool = false, now: Instant) -> [(key: ObjectKey, delay: Duration)] {
    let woken = onlyWaitingForPods ? waitingForPods : asleep
    asleep.subtract(woken)
    waitingForPods = []
    return woken.map { key in (key, max(.zero, (pauses[key]?.end ?? now) - now)) }
  }
}
