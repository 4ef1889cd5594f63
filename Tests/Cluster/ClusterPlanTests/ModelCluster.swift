import ClusterPlan
import Primitives

/// Machines that run the real plans over a `ModelStore`, one step at a time. Machine `a` founds the cluster.
struct ModelCluster {
  /// Mistakes that a shell could make. The simulation must find each.
  enum Bug: CaseIterable {
    case leaveTrustsALaggingMember, leaveStopsFirst, joiningIsNotSaved, everyExitIsARemoval
  }

  struct Machine {
    let name: String
    var address: String
    var state = MachineState()
    var hasKeys = false
    /// The member ID in each of the machine's data directories, by member name.
    var data: [String: UInt64] = [:]
    var isUp = false
    /// The change of peer URL that the machine requests after a start, until the request succeeds.
    var announcement: MemberChange?
    var join: (plan: JoinPlan, host: String)?
    var leave: LeavePlan?

    var plan: StorePlan { StorePlan(state, founders: ["m1", "m2", "m3"]) }
    var peerURL: String { "https://\(address):2380" }
    var firstMember: UInt64? { plan.members.first.flatMap { data[$0] } }
    var isBusy: Bool { join != nil || leave != nil }
  }

  var store = ModelStore()
  var machines = ["a", "b", "c", "d", "e"].enumerated().map { Machine(name: $1, address: "10.0.0.\($0 + 1)") }
  var bug: Bug?
  var trace: [String] = []
  var violation: String?

  init() {
    machines[0].data = ["m1": 1, "m2": 2, "m3": 3]
    machines[0].hasKeys = true
    start(0)
    trace = []
  }

  mutating func say(_ index: Int, _ line: String) { trace.append("\(machines[index].name): \(line)") }

  // MARK: Power

  mutating func crash(_ index: Int) {
    stop(index)
    (machines[index].join, machines[index].leave) = (nil, nil)
  }

  private mutating func stop(_ index: Int) {
    machines[index].isUp = false
    store.running.subtract(machines[index].data.values)
  }

  /// `martlet up`, on a machine that has the cluster's keys.
  mutating func start(_ index: Int) {
    guard machines[index].hasKeys, !machines[index].isUp, !machines[index].isBusy else { return }
    do { try SupervisorPlan.checkStart(machines[index].state) } catch { return say(index, "\(error)") }
    let machine = machines[index]
    for name in machine.plan.members where machine.data[name] == nil {
      if machine.plan.origin == .found { violation = "\(machine.name) founded a second store" }
      guard case .join = machine.plan.origin, store.hasQuorum,
        let added = store.members.first(where: { $0.peerURL == machine.peerURL && $0.name.isEmpty })
      else { return say(index, "\(name) has no data and can't join") }
      machines[index].data[name] = added.id
      store.copies[added.id] = store.log.count
    }
    machines[index].isUp = true
    machines[index].announcement = machine.plan.announcing(peerURL: machine.peerURL)
    machines[index].state.storeURL = "https://\(machine.address):2379"
    store.running.formUnion(machine.plan.members.compactMap { machines[index].data[$0] })
    say(index, "start \(machine.plan.members.joined(separator: " "))")
  }

  /// One round of the supervisor, and what the machine's members do by themselves.
  mutating func supervise(_ index: Int) {
    for name in machines[index].plan.members {
      guard machines[index].isUp, let id = machines[index].data[name] else { return }
      if !store.contains(id), store.hasQuorum {
        exited(name, .code(ExitStatus.removed.rawValue), on: index)
      } else if !store.running.contains(id) {
        exited(name, .signal(9), on: index)
      } else if let place = store.members.firstIndex(where: { $0.id == id && $0.isLearner }),
        store.commit({ ($0[place].name, $0[place].isLearner) = (name, false) })
      {
        say(index, "\(name) is promoted")
      }
    }
    guard machines[index].isUp, let own = machines[index].firstMember else { return }
    if let change = machines[index].announcement {
      guard request(change, at: [own], by: index) else { return }
      machines[index].announcement = nil
    }
    if let list = store.list(at: own, isLinearizable: false) {
      machines[index].state = machines[index].plan.noting(list)
    }
  }

  private mutating func exited(_ name: String, _ end: ProcessEnd, on index: Int) {
    var restarts = RestartPlan()
    guard restarts.ended(end, sinceStart: .seconds(1)) == .retire || bug == .everyExitIsARemoval else {
      store.running.insert(machines[index].data[name]!)
      return say(index, "restart \(name)")
    }
    switch machines[index].plan.removal(of: name) {
    case .retire(let state):
      machines[index].state = state
      delete(name, on: index)
    case .stopMachine:
      stop(index)
      say(index, "removed from the cluster; the data stays")
    }
  }

  private mutating func delete(_ name: String, on index: Int) {
    guard let id = machines[index].data.removeValue(forKey: name) else { return }
    store.running.remove(id)
    store.copies[id] = nil
    say(index, "delete the data of \(name)")
  }

  // MARK: Commands

  mutating func join(_ index: Int, via other: Int) {
    let (machine, host) = (machines[index], machines[other].address)
    guard !machine.isBusy, !machine.hasKeys || machine.state.isJoining == true else { return }
    machines[index].join = (JoinPlan(machine.state, name: machine.name, peerURL: machine.peerURL, host: host), host)
  }

  mutating func leave(_ index: Int) {
    guard !machines[index].isBusy else { return }
    do { machines[index].leave = try LeavePlan(machines[index].state, knowsOtherAPIServers: true) } catch {
      return say(index, "\(error)")
    }
    if bug == .leaveStopsFirst { stop(index) }
  }

  mutating func remove(_ other: Int, on index: Int) {
    guard let own = machines[index].firstMember, let list = store.list(at: own, isLinearizable: false) else { return }
    do {
      let gone = machines[other]
      let member = try machines[index].plan.member(ofMachine: gone.name, addresses: [gone.address], in: list)
      if let member { request(.remove(member.id), at: [own], by: index) }
    } catch { say(index, "\(error)") }
  }

  /// One step of the command that runs on a machine.
  mutating func step(_ index: Int) {
    do {
      try stepJoin(index)
      try stepLeave(index)
    } catch {
      (machines[index].join, machines[index].leave) = (nil, nil)
      say(index, "\(error)")
    }
  }

  private mutating func stepJoin(_ index: Int) throws {
    guard let (plan, host) = machines[index].join else { return }
    let asked = members(at: ["https://\(host):2379"])
    switch plan.step {
    case .save(let state):
      if bug != .joiningIsNotSaved { machines[index].state = state }
      say(index, "save isJoining")
    case .writeKeys:
      machines[index].hasKeys = true
      say(index, "write the keys")
    case .listMembers:
      if let list = list(at: asked, isLinearizable: false, by: index) { try machines[index].join?.plan.received(list) }
      return
    case .change(let change): request(change, at: asked, by: index)
    case .finish(let state):
      (machines[index].state, machines[index].join) = (state, nil)
      say(index, "joined \(state.store?.initialCluster ?? "")")
    }
    machines[index].join?.plan.advance()
  }

  private mutating func stepLeave(_ index: Int) throws {
    guard let plan = machines[index].leave else { return }
    let asked = members(at: machines[index].state.store?.peers ?? [])
    switch plan.step {
    case .listMembers:
      guard let list = list(at: asked, isLinearizable: bug != .leaveTrustsALaggingMember, by: index) else { return }
      try machines[index].leave?.received(list)
      return
    case .change(let change): request(change, at: asked, by: index)
    case .stop:
      stop(index)
      say(index, "stop")
    case .deleteData:
      for name in machines[index].data.keys.sorted() { delete(name, on: index) }
      machines[index].hasKeys = false
    case .finish(let state):
      (machines[index].state, machines[index].leave) = (state, nil)
      say(index, "left")
    }
    machines[index].leave?.advance()
  }

  private func members(at urls: [String]) -> [UInt64] {
    machines.filter { urls.contains("https://\($0.address):2379") }.compactMap(\.firstMember)
  }

  private mutating func list(at members: [UInt64], isLinearizable: Bool, by index: Int) -> MemberList? {
    // The worst case: of those that answer, the one that lags most.
    let members = members.sorted { store.copies[$0, default: 0] < store.copies[$1, default: 0] }
    let list = members.compactMap { store.list(at: $0, isLinearizable: isLinearizable) }.first
    if list == nil { say(index, "no member list") }
    return list
  }

  @discardableResult
  private mutating func request(_ change: MemberChange, at members: [UInt64], by index: Int) -> Bool {
    let isMade = members.contains { store.request(change, at: $0) }
    say(index, "\(change)\(isMade ? "" : " fails")")
    return isMade
  }
}
