import Primitives

/// Decides whether `martlet up` may start a machine's parts, and what it does after they have stopped.
public struct SupervisorPlan: Sendable {
  /// Why the parts have stopped.
  public enum Cause: Sendable, Equatable {
    /// SIGTERM, as from a restart of the service.
    case terminated
    /// Ctrl-C, a closed terminal, `martlet down`, or a shutdown of the machine.
    case interrupted
    case addressChanged
    /// The parts need other settings or files than they were started with.
    case reconfigured
    /// The store has removed this machine's member.
    case removed
    /// A restore has replaced this machine's cluster.
    case stoodDown
    case failed
  }

  public enum Action: Sendable, Equatable {
    case startAgain
    /// Exit. The next start takes the pods over.
    case leavePods
    /// Stop the pods, undo the network, and exit.
    case tearDown
  }

  /// `--keep-pods` on a machine with a node.
  private let keepsPods: Bool
  /// Whether pods of an earlier start may be running. A start that fails leaves them alone.
  private var hasPods: Bool

  public init(keepsPods: Bool, hasPods: Bool) { (self.keepsPods, self.hasPods) = (keepsPods, hasPods) }

  /// Refuses to start in the midst of a join, which would found a second store with the cluster's keys.
  public static func checkStart(_ state: MachineState) throws(StartFailure) {
    guard state.isJoining == true else { return }
    throw StartFailure("this machine has not finished joining its cluster: run the join command again")
  }

  public mutating func stopped(_ cause: Cause) -> Action {
    switch cause {
    case .addressChanged, .reconfigured:
      hasPods = true
      return .startAgain
    case .terminated: return keepsPods ? .leavePods : .tearDown
    case .failed: return hasPods ? .leavePods : .tearDown
    case .interrupted, .removed, .stoodDown: return .tearDown
    }
  }
}
