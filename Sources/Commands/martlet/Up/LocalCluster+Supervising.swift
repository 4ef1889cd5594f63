import Foundation
import KubeClient
import Logging
import NodeAgent

/// Keeps the parts running, and follows what changes around them.
extension LocalCluster {
  private enum Limits {
    /// How often the parts are looked at while one waits for its restart.
    static let poll = Duration.milliseconds(100)
    /// How often the machine's address, the store's members and the API servers are looked at.
    static let survey = Duration.seconds(2)
    /// A part's log is put aside at this size. One older file is kept.
    static let logBytes = 32 << 20
  }

  func supervise(_ api: APIClient) async -> Outcome {
    var lastSurvey: ContinuousClock.Instant?
    var hasAddress = true
    let formerAddresses = MachineNetwork.usableAddresses
    // In a task of its own: an API server that doesn't answer must not delay a restart.
    let servers = APIServerSurvey(api: api, shape: shape).start(every: Limits.survey)
    defer { servers.cancel() }
    let wakeups = Wakeups()
    signals.onRaise(wakeups.wake)
    while !signals.isRaised {
      for process in processes {
        process.poll()
        do { try revive(process) } catch is MachineRemoved { return .removed } catch {
          say("{error}", metadata: ["msg": "cannot restart a part", "error": "\(error)"])
        }
      }
      if lastSurvey.map({ .now - $0 >= Limits.survey }) ?? true {
        if hasNewAddress(&hasAddress, besides: formerAddresses) { return .addressChanged }
        if processes.first(where: { $0.part == "store" })?.isRunning == true { await noteMembers() }
        for process in processes { Self.rotate(process.logPath) }
        _ = runDirectory.processes()
        lastSurvey = .now
      }
      let running = processes.filter(\.isRunning).map(\.pid)
      let needsPolling = !wakeups.watch(running) || running.count < processes.count
      await wakeups.sleep(atMost: needsPolling ? Limits.poll : Limits.survey - (.now - (lastSurvey ?? .now)))
    }
    // A machine may have joined a moment ago.
    await noteMembers()
    return .signalled
  }

  private func revive(_ process: ManagedProcess) throws {
    guard let end = process.end, process.mayRestart, try !retireIfRemoved(process) else { return }
    say("{part} exited with {status}; restarting it", metadata: ["part": "\(process.name)", "status": "\(end)"])
    try process.restart()
  }

  /// Whether the machine has lost its address and has another. Without another, everything goes on as it is.
  private func hasNewAddress(_ hadAddress: inout Bool, besides former: [IPv4Address]) -> Bool {
    let hasAddress = !shape.isReachable || MachineNetwork.addresses.contains(shape.address)
    defer { hadAddress = hasAddress }
    if hasAddress {
      if !hadAddress { say("this machine has its address {address} again", metadata: ["address": "\(shape.address)"]) }
      return false
    }
    let guess = state.hasPeers ? nil : MachineNetwork.usableAddresses.first { !former.contains($0) }
    if shape.options.advertiseAddress == nil,
      let other = MachineNetwork.routedAddress(toward: state.peerAddress) ?? guess
    {
      say(
        "this machine's address {address} is gone; moving to {new-address}; pods keep running",
        metadata: ["address": "\(shape.address)", "new-address": "\(other)"])
      return true
    }
    if hadAddress {
      say(
        "this machine's address {address} is gone: other machines can't reach it until it has one again",
        metadata: ["address": "\(shape.address)"])
    }
    return false
  }

  /// The parts append, so they go on at the start of a file that was emptied.
  private static func rotate(_ path: String) {
    guard let size = (try? FileManager.default.attributesOfItem(atPath: path))?[.size] as? Int, size > Limits.logBytes
    else { return }
    unlink(path + ".1")
    try? FileManager.default.copyItem(atPath: path, toPath: path + ".1")
    truncate(path, 0)
  }
}
