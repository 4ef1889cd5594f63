import Primitives

/// How a process ended.
public enum ProcessEnd: Sendable, Equatable, CustomStringConvertible {
  case code(Int32)
  case signal(Int32)

  /// Nil for a signal, and for a code that Martlet doesn't use.
  public var status: ExitStatus? {
    if case .code(let code) = self { ExitStatus(rawValue: code) } else { nil }
  }

  public var description: String {
    switch self {
    case .code(let code): "exit code \(code)"
    case .signal(let signal): "signal \(signal)"
    }
  }
}

/// Decides what follows the end of one supervised process.
///
/// The first restart is immediate. Each further one comes 1 s after the last start, then twice as late, up to 15 s.
public struct RestartPlan: Sendable {
  public enum Action: Sendable, Equatable {
    case restart
    /// Ask again later.
    case wait
    /// A store member that was removed never starts again; see ``StorePlan/removal(of:)``.
    case retire
  }

  private static let longestDelay: Duration = .seconds(15)
  /// A process that ran for longer has recovered from its earlier failures.
  private static let stableTime: Duration = .seconds(60)

  /// Restarts since the process was last stable.
  private var restarts: Int = 0

  public init() {}

  public mutating func ended(_ end: ProcessEnd, sinceStart time: Duration) -> Action {
    if end.status == .removed { return .retire }
    let delay: Duration = backoffDelay(first: .seconds(1), doublings: restarts - 1, last: Self.longestDelay)
    guard restarts == 0 || time > delay else { return .wait }
    restarts = time > Self.stableTime ? 1 : restarts + 1
    return .restart
  }
}
