import ClusterPlan
import Primitives
import TestKit
import Testing

@Suite struct PlanTranscripts {
  @Test func thereAreTranscripts() { #expect(GoldenRunner().files.count >= 5) }

  @Test(arguments: GoldenRunner().files) func transcript(file: String) throws {
    var world = World()
    try GoldenRunner().run(file) { try world.perform($0) }
    #expect(world.cluster.violation == nil)
  }

  struct World {
    var cluster = ModelCluster()
    var addresses: AddressPlan?
    var restarts = RestartPlan()

    mutating func perform(_ command: GoldenCommand) throws -> String {
      switch command.name {
      case "choose", "watch", "observe": return address(command)
      case "exit":
        let end: ProcessEnd = command.integer("code").map { .code(Int32($0)) } ?? .signal(9)
        return command.bareArguments.map {
          "\($0): \(restarts.ended(end, sinceStart: GoDuration.parse($0)!))"
        }.joined(separator: "\n")
      case "stopped":
        var plan = SupervisorPlan(keepsPods: command.has("keep-pods"), hasPods: command.has("has-pods"))
        let causes: [SupervisorPlan.Cause] = [.terminated, .interrupted, .removed, .failed, .addressChanged, .failed]
        return causes.map { "\($0): \(plan.stopped($0))" }.joined(separator: "\n")
      case "members":
        return cluster.store.members.map { "\($0.id) \($0.name) \($0.peerURL)\($0.isLearner ? " learner" : "")" }
          .joined(separator: "\n")
      default:
        cluster.trace = []
        for name in command.bareArguments { try perform(command, on: index(name)) }
        return cluster.trace.joined(separator: "\n")
      }
    }

    private func index(_ name: String?) -> Int { cluster.machines.firstIndex { $0.name == name } ?? 0 }

    private mutating func perform(_ command: GoldenCommand, on machine: Int) throws {
      switch command.name {
      case "join": cluster.join(machine, via: index(command.value("via")))
      case "leave": cluster.leave(machine)
      case "remove": cluster.remove(machine, on: index(command.value("on")))
      case "crash":
        cluster.crash(machine)
        if let address = command.value("address") { cluster.machines[machine].address = address }
      case "lose-disk": cluster.machines[machine].data = [:]
      case "up":
        cluster.start(machine)
        cluster.supervise(machine)
      default: throw GoldenError(message: "unknown command")
      }
      for _ in 0..<(command.integer("steps") ?? 20) { cluster.step(machine) }
    }

    private mutating func address(_ command: GoldenCommand) -> String {
      let usable = (command.value("usable") ?? "").split(separator: ",").compactMap { IPAddress($0) }
      let now = AddressPlan.Addresses(usable: usable, routed: command.value("routed").flatMap { IPAddress($0) })
      var state = MachineState()
      state.address = command.value("last")
      state.workerOf = command.has("peers") ? "https://10.0.0.9:6443" : nil
      if command.name == "choose" { return "\(AddressPlan.choose(state, from: now, isIsolated: false))" }
      if command.name == "watch" {
        addresses = AddressPlan(using: usable[0], isFixed: command.has("fixed"), among: now)
      }
      return addresses?.observed(usable, hasPeers: state.hasPeers, candidates: now).map { "\($0)" } ?? "no change"
    }
  }
}
