import HTTP1Client
import HostEnvironment
import KubeAPI

// Long Leases
// ===========
//
// The problem. A leader renews its Lease every 2 s so that another machine can replace it within 15 s. A cluster with
// one control-plane machine has no other, and there these renewals are most of what the disk gets at rest.
//
// The design. The leader proves that it works to its machine's supervisor instead, which costs no write. Every 5 s it
// reads its Lease from the API server, and reports the answer's arrival over a `WatchdogLink`. While its reports are
// taken, it holds a `SupervisedLease` of 180 s, and renews it once a minute. To every other candidate this is an
// ordinary Lease, and it fences writes as before.
//
//     the leader crashes        its successor finds its own machine's mark on the Lease, and takes it at once
//     the leader hangs          the watchdog kills it after 15 s without a report, and frees the Lease
//     the machine restarts      the supervisor frees the Lease before it starts a leader
//     a machine joins           the joiner shortens the Lease, and the supervisor then takes no more reports
//
// The supervisor frees only the Lease of a process that can never run again. A leader that finds its Lease shortened
// keeps the ordinary timing for ten minutes, in which the supervisor learns of the new machine.

extension SupervisedLease {
  /// A process that may hold a long Lease adds this number, which exceeds every pid, to the pid in its identity. At a
  /// start, earlier releases free a Lease only if no process has that pid, and after a reboot another process may have
  /// the true one.
  public static let pidOffset: Int = 10_000_000
}

/// A leader's connection to its supervisor.
public final class WatchdogLink: Sendable, Equatable {
  let machine: String
  /// Returns whether a watchdog has taken the report. Never blocks.
  let report: @Sendable () -> Bool

  public init(machine: String, report: @escaping @Sendable () -> Bool) {
    (self.machine, self.report) = (machine, report)
  }

  public static func == (left: WatchdogLink, right: WatchdogLink) -> Bool { left === right }
}

/// The process that a `LeaderWatchdog` watches.
public protocol WatchedLeader: Sendable {
  /// The age of the newest report since the last call; nil without one.
  func takeReport() -> Duration?
  /// Whether the process runs or waits for a processor or a disk.
  var isBusy: Bool { get }
  /// Makes sure that the process never runs again. It may be dead already.
  func kill(afterSilence silence: Duration)
}

/// Decides when a silent leader counts as hung.
///
/// Time alone proves nothing: the API server may be down, or the whole machine may have been paused. So the watchdog
/// reads the Lease itself, and the leader must stay silent through several answers in a row.
struct HangPlan: Sendable {
  /// The first probe comes after this silence. The fourth then comes after 15 s, when an ordinary Lease ends.
  static let suspicion: Duration = .seconds(9)
  static let probeInterval: Duration = .seconds(2)
  private static let probes: Int = 4
  private static let mostProbes: Int = 64
  /// Reports in a row after which an overloaded leader has recovered: about ten minutes.
  private static let recovery: Int = 100

  private var answeredProbes: Int = 0
  /// A restart adds load, so a leader that is killed while busy gets twice as many probes next time.
  private var busyProbes: Int = Self.probes
  private var reports: Int = 0

  mutating func heardReport() {
    (answeredProbes, reports) = (0, reports + 1)
    if reports >= Self.recovery { busyProbes = Self.probes }
  }

  /// - Parameter isSupervised: whether the API server has answered with a Lease that this supervisor vouches for.
  /// - Returns: whether to kill the leader.
  mutating func probed(isSupervised: Bool, isBusy: Bool) -> Bool {
    answeredProbes = isSupervised ? answeredProbes + 1 : 0
    guard answeredProbes >= (isBusy ? busyProbes : Self.probes) else { return false }
    if isBusy { busyProbes = min(busyProbes * 2, Self.mostProbes) }
    (answeredProbes, reports) = (0, 0)
    return true
  }
}

/// The supervisor's side of one `SupervisedLease`. See the essay above.
public struct LeaderWatchdog: Sendable {
  private static let timeout: Duration = .seconds(3)

  private let name: String
  private let machine: String
  private let client: APIClient

  public init(lease name: String, machine: String, client: APIClient) {
    (self.name, self.machine, self.client) = (name, machine, client)
  }

  /// Runs until the task is cancelled.
  public func watch(_ leader: some WatchedLeader) async {
    var (plan, heard): (HangPlan, MonotonicTime) = (HangPlan(), .now)
    func isSilent() -> Bool {
      if let age: Duration = leader.takeReport() {
        heard = MonotonicTime.now - age
        plan.heardReport()
      }
      return MonotonicTime.now - heard >= HangPlan.suspicion
    }
    while true {
      let due: Duration = HangPlan.suspicion - (MonotonicTime.now - heard)
      do { try await Task.pause(for: due > .zero ? due : HangPlan.probeInterval) } catch { return }
      guard isSilent() else { continue }
      let lease: Value = await Self.read(name, by: client) ?? .null
      let isLong: Bool = SupervisedLease.machine(ofLong: lease) == machine
      let isSupervised: Bool = isLong || SupervisedLease.machine(withoutElection: lease) == machine
      guard !Task.isCancelled, isSilent(), plan.probed(isSupervised: isSupervised, isBusy: leader.isBusy) else {
        continue
      }
      leader.kill(afterSilence: MonotonicTime.now - heard)
      heard = .now
      if isLong { await Self.write(SupervisedLease.released(lease), by: client) }
    }
  }

  /// Gives a long Lease the ordinary duration, which its holder then keeps.
  ///
  /// - Returns: whether the Lease is known not to be long any more.
  @discardableResult
  public static func shorten(_ name: String, by client: APIClient) async -> Bool {
    guard var lease: Value = await read(name, by: client) else { return false }
    guard SupervisedLease.machine(ofLong: lease) != nil else { return true }
    SupervisedLease.makeOrdinary(&lease)
    // The last renewal may be older than the new duration.
    lease["spec"].set("renewTime", to: Value(Timestamp.now.microDescription))
    return await write(lease, by: client)
  }

  /// - Returns: null if there is no such Lease, and nil without an answer.
  private static func read(_ name: String, by client: APIClient) async -> Value? {
    try? await within(timeout) { () async throws -> Value in
      try await client.find(.leases, namespace: SupervisedLease.namespace, name: name) ?? Value.null
    }
  }

  @discardableResult
  private static func write(_ lease: Value, by client: APIClient) async -> Bool {
    await within(timeout) { (try? await client.update(.leases, lease)) != nil } ?? false
  }
}
