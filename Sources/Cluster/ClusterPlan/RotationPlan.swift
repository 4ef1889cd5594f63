import Primitives

/// Decides how `martlet certificate rotate` and `rotate-ca` move a running cluster to new credentials.
///
/// # The problem
///
/// Machines can't change their files at the same instant, and any of them may be away. A machine that shows a
/// certificate of a CA that another doesn't trust is locked out.
///
/// # The design
///
/// A rotation is a row of ``Step``s. Machines that are one step apart work together, and a step begins only when every
/// machine has finished the one before. So the cluster works wherever a rotation stops.
///
/// ```
/// step    trusted    signs
/// renew   old        old     the former administrator is refused from here on, before any new CA key exists
/// trust   old, new   old
/// sign    new, old   new
/// drop    new        new
/// ```
///
/// The key that signs tokens runs one step ahead of the CAs, so that the pods that are restarted after `trust` have
/// tokens that last: see `TokenKeyFile`.
///
/// Within a step the control-plane machines restart one at a time, so that the store keeps its quorum. Workers follow.
///
/// # What is left out
///
/// A way back: an interrupted rotation is finished, not undone.
public enum RotationPlan {
  public enum Step: String, Codable, CaseIterable, Sendable {
    case renew, trust, sign, drop

    /// Whether machines get new certificates, and not only another CA bundle.
    public var issuesCertificates: Bool { self == .renew || self == .sign }
  }

  /// A control-plane machine, as the current step finds it.
  public struct Machine: Sendable, Equatable {
    public enum State: Sendable, Equatable {
      /// The machine hasn't answered: it is unreachable, or its release doesn't support rotations.
      case silent
      case waiting
      case failed(String)
      case done
    }

    public var address: String
    public var state: State

    public init(address: String, state: State) { (self.address, self.state) = (address, state) }
  }

  public enum Action: Sendable, Equatable {
    /// Let the machine at this address take the step.
    case admit(String)
    case wait([Machine])
    case finish
  }

  /// The steps that a command has to take.
  ///
  /// An unfinished `renew` is never resumed but begun again: its credentials may be the ones that have leaked since.
  ///
  /// - Parameters:
  ///   - goal: the command's last step.
  ///   - last: the step that was begun last, by any command.
  /// - Returns: the steps in order. If `resumes` is true, the first one is `last`, and keeps its existing keys.
  public static func steps(
    to goal: Step, last: Step?, isFinished: Bool
  ) throws(StartFailure) -> (steps: [Step], resumes: Bool) {
    let all = Step.allCases.prefix { $0 != goal } + [goal]
    guard let last, isReplacingCA(last, isFinished: isFinished) else { return (Array(all), false) }
    guard all.contains(last) else {
      throw StartFailure("the CA is being replaced: finish that first, with 'martlet certificate rotate-ca'")
    }
    // Repeat the last step even if it has finished: a machine may have joined since.
    return (Array(all.drop { $0 != last }), true)
  }

  public static func isReplacingCA(_ last: Step, isFinished: Bool) -> Bool {
    last != .renew && !(last == .drop && isFinished)
  }

  /// - Parameter admitted: the addresses of earlier ``Action/admit(_:)``s of this step.
  public static func next(in step: Step, machines: [Machine], admitted: [String]) -> Action {
    let open = machines.filter { $0.state != .done }
    let restarting = open.filter { admitted.contains($0.address) }
    guard restarting.isEmpty else { return .wait(restarting) }
    let absent = open.filter { $0.state != .waiting }
    // Restarting one machine while another is absent may cost the quorum. Only revoking a leaked credential is worth
    // that risk.
    if let machine = open.first(where: { $0.state == .waiting }), absent.isEmpty || step == .renew {
      return .admit(machine.address)
    }
    return absent.isEmpty ? .finish : .wait(absent)
  }
}
