/// Decides how long a start waits for a part, and when it reports the wait.
///
/// No fixed time suits both a server and an emulated CPU. So only idle time counts: time in which no process of the
/// cluster ran, waited for a CPU, or waited for the disk.
public struct WaitPlan: Sendable {
  public enum Action: Sendable, Equatable {
    case wait
    /// Say what the start waits for.
    case report
    case giveUp
  }

  /// Ends the wait for a process that spins.
  private static let longestWait: Duration = .seconds(1_800)
  private static let firstReport: Duration = .seconds(10)
  private static let longestReportInterval: Duration = .seconds(300)

  /// Nil for no limit at all.
  private let idleTimeout: Duration?
  private var waited: Duration = .zero
  private var idle: Duration = .zero
  private var nextReport: Duration = Self.firstReport

  public init(idleTimeout: Duration?) { self.idleTimeout = idleTimeout }

  /// Whether the processes worked for most of the wait.
  public var isSlow: Bool { idle < waited / 2 }

  /// Records that the part still isn't ready, `time` after the wait began. The sample `isBusy` counts for the whole
  /// interval since the previous call.
  public mutating func notReady(at time: Duration, isBusy: Bool) -> Action {
    if !isBusy { idle += time - waited }
    waited = time
    if let idleTimeout, idle >= idleTimeout || time >= Self.longestWait { return .giveUp }
    guard time >= nextReport else { return .wait }
    nextReport = time + min(time, Self.longestReportInterval)
    return .report
  }
}
