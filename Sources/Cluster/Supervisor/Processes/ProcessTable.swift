import ClusterPlan
import Diagnostics
import Foundation
import HostEnvironment
import Logging
import Primitives

/// The supervised processes of one machine: starts them, waits for them, restarts them and stops them.
final class ProcessTable {
  /// After this long, a wait polls less often, which leaves the CPU to the parts, and samples whether they work.
  private static let eagerWait: Duration = .seconds(2)
  /// A log is rotated at this size. One older file is kept.
  private static let logBytes: Int = 32 << 20
  /// Enough of a store member's log for an error with its remedy.
  private static let errorLines: Int = 40

  private(set) var all: [ManagedProcess] = []
  let runDirectory: RunDirectory
  /// Whether the supervisor was asked to stop.
  let isStopping: () -> Bool
  /// Nil for the supervisor's own program.
  var executable: String?
  /// `--extra-config`, by subcommand.
  var extraFlags: [String: [String]] = [:]
  /// How long the processes may be idle before a start is given up; nil for no limit.
  var idleTimeout: Duration? = .seconds(60)
  /// Names absent machines and firewalls that may hold up a start.
  var obstacles: () async -> String? = { nil }
  /// Throws if something has happened that ends every wait.
  var interruption: () throws -> Void = {}
  /// Called for a process that has exited with `ExitStatus.removed`. Unless it throws, the process is forgotten.
  var onRemoval: (ManagedProcess) throws -> Void = { _ in }
  /// Whether a start goes on although this process has exited. It is then restarted, as it would be later.
  var toleratesExit: (ManagedProcess) -> Bool = { _ in false }
  /// What to do about a process that has failed, where its own log says it in other terms than the machine's.
  var remedy: (ManagedProcess) -> String? = { _ in nil }
  /// Once the API serves, only a wrong flag ends the start. The operator needs the API to mend what holds up the other
  /// parts, such as a dead webhook.
  var isAPIServing: Bool = false
  private let directory: String

  init(directory: String, isStopping: @escaping () -> Bool) {
    self.directory = directory
    self.isStopping = isStopping
    runDirectory = RunDirectory(directory)
  }

  subscript(name: String) -> ManagedProcess? { all.first { $0.name == name } }

  @discardableResult
  func launch(
    _ name: String, _ arguments: [String], in network: ManagedProcess.Network = .machine,
    notifying socket: NotifySocket? = nil, environment: [String: String] = [:]
  ) throws -> ManagedProcess {
    let flags = LogFormat.current.flags(forPart: arguments[0]) + (extraFlags[arguments[0]] ?? [])
    let process = ManagedProcess(
      name: name, arguments: arguments + flags, logPath: "\(directory)/logs/\(name).log", runDirectory: runDirectory)
    (process.executable, process.network, process.environment) = (executable, network, environment)
    try process.start(notifying: socket)
    all.append(process)
    return process
  }

  /// Launches another program. Its exit ends no start.
  func launch(_ name: String, program: String, _ arguments: [String]) throws {
    let process: ManagedProcess = ManagedProcess(
      name: name, arguments: arguments, logPath: "\(directory)/logs/\(name).log", runDirectory: runDirectory)
    (process.executable, process.isForeign) = (program, true)
    try process.start()
    all.append(process)
  }

  /// Waits for `isReady`, and reports how long that takes. If a required process dies, fails with the end of its log.
  ///
  /// - Parameters:
  ///   - cause: explains a long wait whose cause lies on this machine.
  ///   - isNeeded: the wait ends silently once this is false.
  func wait(
    _ what: String, _ detail: @autoclosure () -> String, cause: () async -> String? = { nil },
    while isNeeded: @autoclosure () -> Bool = true, _ isReady: () async -> Bool
  ) async throws {
    let began = ContinuousClock.now
    var plan = WaitPlan(idleTimeout: isAPIServing ? nil : idleTimeout)
    while await !isReady() {
      if isStopping() { throw CancellationError() }
      try interruption()
      guard isNeeded() else { return }
      for process in all {
        process.poll()
        guard let end = process.end else { continue }
        // A member that has stood down has exited for good.
        try interruption()
        if end.status == .removed {
          try retire(process)
          continue
        }
        if process.isForeign || toleratesExit(process) || isAPIServing && end.status != .usage {
          try revive(process, isStarting: true)
          continue
        }
        if let remedy = remedy(process) {
          throw StartFailure("\(process.name) exited with \(end) while starting (\(process.logPath)). \(remedy)")
        }
        let lines: String = lastLines(of: process)
        throw StartFailure(
          """
          \(process.name) exited with \(end) while starting. Its last lines (\(process.logPath)): \(lines)
          """)
      }
      let isEager = .now - began < Self.eagerWait
      try? await Task.pause(for: .milliseconds(isEager ? 50 : 250))
      if isEager { continue }
      let (busy, waited) = (all.filter(\.isBusy).map(\.name), ContinuousClock.now - began)
      let action = plan.notReady(at: waited, isBusy: !busy.isEmpty)
      if action == .wait { continue }
      let work = "this machine is slow or busy" + (busy.isEmpty ? "" : " (working: \(busy.joined(separator: ", ")))")
      let known: [String?] = [await obstacles(), plan.isSlow ? work : nil, await cause()]
      let causes = (known.compactMap { $0 } + ["logs are in \(directory)/logs"]).joined(separator: "; ")
      if action == .giveUp {
        throw StartFailure("\(what) was not ready after \(waited.components.seconds) s; \(causes)")
      }
      say("still waiting for {part}: {cause}", metadata: ["part": "\(what)", "cause": "\(causes)"])
    }
    let taken = (ContinuousClock.now - began) / .seconds(1)
    let width = LogFormat.current == .text ? 28 : 0
    say(
      "{part} {detail} ready after {seconds} s",
      metadata: [
        "msg": "a part is ready", "part": "\(what.padded(to: width))", "detail": "\(detail().padded(to: width))",
        "seconds": "\(rounded(taken))",
      ])
  }

  /// Restarts or retires the processes that have exited. Failures other than a removal are logged and retried.
  func revive() throws(MachineRemoved) {
    for process in all {
      process.poll()
      try revive(process)
    }
  }

  private func revive(_ process: ManagedProcess, isStarting: Bool = false) throws(MachineRemoved) {
    guard let end = process.end, let action = process.nextAction() else { return }
    do {
      switch action {
      case .wait: break
      case .retire: try retire(process)
      case .restart:
        say("{part} exited with {status}; restarting it", metadata: ["part": "\(process.name)", "status": "\(end)"])
        if process.part == "store" || isStarting, end.status == .failure {
          say(
            "the last lines of {path}: {lines}",
            metadata: ["path": "\(process.logPath)", "lines": "\(lastLines(of: process))"])
        }
        try process.start()
      }
    } catch let removed as MachineRemoved {
      throw removed
    } catch {
      say("{error}", metadata: ["msg": "cannot restart a part", "error": "\(error)"])
    }
  }

  private func lastLines(of process: ManagedProcess) -> String {
    (process.part == "store" ? process.logTail(lines: Self.errorLines) : process.logTail())
      + (remedy(process).map { "\n" + $0 } ?? "")
  }

  private func retire(_ process: ManagedProcess) throws {
    try onRemoval(process)
    all.removeAll { $0 === process }
  }

  /// Stops a process, and treats it as if it had exited with `ExitStatus.removed`.
  func stopAndRetire(_ name: String) throws {
    guard let process = self[name] else { return }
    RunDirectory.end([process.record].compactMap(\.self), patience: Teardown.patience)
    process.waitForEnd()
    try retire(process)
  }

  /// Stops the processes of these subcommands together, and forgets them. Those that exceed the timeout are killed.
  func stop(_ subcommands: String..., timeout: Duration = Teardown.patience) {
    let group = all.filter { subcommands.contains($0.part) }
    RunDirectory.end(group.compactMap(\.record), patience: timeout)
    for process in group { process.waitForEnd() }
    all.removeAll { subcommands.contains($0.part) }
  }

  /// Rotates large logs, and removes the pid files of processes that have ended.
  func tidy() {
    for process in all { Self.rotate(process.logPath) }
    runDirectory.removeStalePIDFiles(running: all.filter(\.isRunning).map(\.pid))
  }

  /// The parts append, so they go on at the start of a file that was emptied.
  private static func rotate(_ path: String) {
    var status: stat = stat()
    guard lstat(path, &status) == 0, status.st_size > logBytes else { return }
    unlink(path + ".1")
    try? FileManager.default.copyItem(atPath: path, toPath: path + ".1")
    truncate(path, 0)
  }
}
