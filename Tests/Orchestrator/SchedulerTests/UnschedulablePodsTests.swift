import HostEnvironment
import KubeAPI
import KubeClient
import Testing

@testable import Scheduler

@Suite("A pod that fits nowhere")
struct UnschedulablePodsTests {
  private let pod = ObjectKey(namespace: "default", name: "a")
  private let needs = PodNeeds(PodView([:]), obstacles: [], mayNeedDevices: false)
  private let start = MonotonicTime.now

  /// After what time it is tried again, if something may help it `later` than its attempt. It is not among the first.
  private func delay(_ pods: inout UnschedulablePods, _ later: Duration = .zero) -> Duration? {
    let others = (0..<UnschedulablePods.promptPods).map { ObjectKey(namespace: "urgent", name: "\($0)") }
    let urgent = PodNeeds(PodView(["spec": ["priority": 1]]), obstacles: [], mayNeedDevices: false)
    for key in others { pods.add(key, needs: urgent, now: start) }
    defer { for key in others { pods.remove(key) } }
    return pods.wake(now: start + later).first { $0.key == pod }?.delay
  }

  @Test("waits the longer the more attempts it has had, up to ten seconds")
  func pauses() {
    var pods = UnschedulablePods()
    let delays = (0..<9).map { _ in
      pods.add(pod, needs: needs, now: start)
      return delay(&pods)
    }
    #expect(delays == [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000].map { .milliseconds($0) })
  }

  @Test("is tried at once if its pause was over before anything may have helped")
  func rested() {
    var pods = UnschedulablePods()
    for _ in 0..<9 { pods.add(pod, needs: needs, now: start) }
    #expect(delay(&pods, .seconds(11)) == .zero)
  }

  @Test func `skips its pause at the head of the line, but only so often in a second`() {
    var pods = UnschedulablePods()
    for now in [start, start + .seconds(1)] {
      let skips = (0..<100).count { _ in
        pods.add(pod, needs: needs, now: now)
        return pods.wake(now: now)[0].delay == .zero
      }
      #expect(skips == UnschedulablePods.skipsPerSecond)
    }
  }

  @Test("is woken once after each attempt, and stays known until it fits")
  func wokenOnce() {
    var pods = UnschedulablePods()
    pods.add(pod, needs: needs, now: start)
    #expect(delay(&pods) != nil)
    #expect(delay(&pods) == nil)
    #expect(pods.contains(pod))
    pods.remove(pod)
    #expect(pods.count == 0)
    pods.add(pod, needs: needs, now: start)
    #expect(delay(&pods) == .milliseconds(100))
  }
}
