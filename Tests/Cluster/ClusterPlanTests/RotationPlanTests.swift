import ClusterPlan
import Primitives
import Testing

@Suite("The plan of a certificate rotation")
struct RotationPlanTests {
  private typealias Machine = RotationPlan.Machine

  private func steps(to goal: RotationPlan.Step, after last: RotationPlan.Step?, isFinished: Bool) throws -> String {
    let (steps, resumes) = try RotationPlan.steps(to: goal, last: last, isFinished: isFinished)
    return (resumes ? "resume " : "") + steps.map(\.rawValue).joined(separator: " ")
  }

  @Test("a command resumes the replacement of a CA, and never a renewal")
  func resuming() throws {
    #expect(try steps(to: .renew, after: nil, isFinished: true) == "renew")
    #expect(try steps(to: .renew, after: .renew, isFinished: false) == "renew")
    #expect(try steps(to: .trust, after: .renew, isFinished: true) == "renew trust")
    #expect(try steps(to: .drop, after: .trust, isFinished: true) == "resume trust sign drop")
    #expect(try steps(to: .drop, after: .drop, isFinished: false) == "resume drop")
    #expect(try steps(to: .drop, after: .drop, isFinished: true) == "renew trust sign drop")
    #expect(throws: StartFailure.self) { try steps(to: .renew, after: .trust, isFinished: true) }
    #expect(throws: StartFailure.self) { try steps(to: .trust, after: .sign, isFinished: false) }
  }

  @Test(
    "one machine restarts at a time, and a step ends only when all have taken it", arguments: RotationPlan.Step.allCases
  )
  func everyState(_ step: RotationPlan.Step) {
    let states: [Machine.State] = [.silent, .waiting, .failed("disk full"), .done]
    for number in 0..<512 {
      let machines = (0..<3).map { Machine(address: "\($0)", state: states[(number >> (2 * $0)) & 3]) }
      let admitted = (0..<3).filter { (number >> (6 + $0)) & 1 == 1 }.map(String.init)
      let open = machines.filter { $0.state != .done }
      let isRestarting = open.contains { admitted.contains($0.address) }
      switch RotationPlan.next(in: step, machines: machines, admitted: admitted) {
      case .finish: #expect(open.isEmpty)
      case .admit(let address):
        #expect(!isRestarting && open.contains(Machine(address: address, state: .waiting)))
        #expect(step == .renew || open.allSatisfy { $0.state == .waiting })
      case .wait(let named):
        #expect(!named.isEmpty && named.allSatisfy(open.contains))
        #expect(isRestarting || named.allSatisfy { $0.state != .waiting })
        // An absent machine doesn't keep the others from revoking a leaked credential.
        #expect(isRestarting || step != .renew || open.allSatisfy { $0.state != .waiting })
      }
    }
  }
}
