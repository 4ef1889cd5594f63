import ClusterPlan
import Foundation
import Primitives
import TestKit
import Testing

@testable import Supervisor

/// Shell scripts stand in for the parts; their subcommand is `-c`.
@Suite(.serialized) struct ProcessTableTests {
  let folder = TestFolder()

  func table(isStopping: @escaping () -> Bool = { false }) throws -> ProcessTable {
    let table = ProcessTable(directory: folder.path, isStopping: isStopping)
    table.executable = "/bin/sh"
    mkdir(folder.path + "/logs", 0o700)
    try table.runDirectory.prepare(nodes: [])
    return table
  }

  @Test func aKilledProcessIsRestarted() throws {
    let table = try table()
    let process = try table.launch("part", ["-c", "exec sleep 600"])
    let first = process.pid
    kill(first, SIGKILL)
    process.waitForEnd()
    #expect(process.end == .signal(SIGKILL))
    try table.revive()
    #expect(process.pid != first && table.runDirectory.processes().map(\.pid) == [process.pid])
    table.stop("-c")
    #expect(process.end == .signal(SIGTERM) && table.runDirectory.processes().isEmpty)
  }

  @Test func aStopBeforeARestartIsFinal() throws {
    let table = try table()
    let process = try table.launch("part", ["-c", "exit 1"])
    process.waitForEnd()
    table.stop("-c")
    try table.revive()
    #expect(!process.isRunning && table.all.isEmpty)
  }

  @Test func aProcessThatIgnoresTheStopIsKilled() async throws {
    let table = try table()
    let process = try table.launch("part", ["-c", "trap '' TERM; echo ready; exec sleep 600"])
    try await table.wait("part", "") { process.logTail() == "ready" }
    table.stop("-c", timeout: .milliseconds(50))
    #expect(process.end == .signal(SIGKILL))
  }

  @Test(arguments: [0, 1, ExitStatus.removed.rawValue])
  func theExitCodeRetiresAMemberWhateverItLogs(code: Int32) throws {
    let table = try table()
    var retired: [String] = []
    table.onRemoval = { retired.append($0.name) }
    let script = "echo the member has been permanently removed from the cluster; exit \(code)"
    try table.launch("store-m2", ["-c", script]).waitForEnd()
    try table.revive()
    #expect(retired == (code == ExitStatus.removed.rawValue ? ["store-m2"] : []))
    #expect(table.all.count == 1 - retired.count)
    table.stop("-c")
  }

  @Test func anExitDuringTheStartIsReportedWithTheLog() async throws {
    let table = try table()
    try table.launch("part", ["-c", "echo no disk; exit 3"])
    let failure = await #expect(throws: StartFailure.self) { try await table.wait("part", "") { false } }
    #expect(failure?.description.contains(/exit code 3.*no disk/) == true)
  }

  @Test func aToleratedExitDuringTheStartIsRestartedWithBackOff() async throws {
    let table = try table()
    table.toleratesExit = { _ in true }
    let began: ContinuousClock.Instant = .now
    let process: ManagedProcess = try table.launch("store-m3", ["-c", "echo damaged; exit 1"])
    defer { table.stop("-c") }
    var starts: Set<pid_t> = []
    try await table.wait("part", "", while: starts.count < 3) {
      starts.insert(process.pid)
      return false
    }
    #expect(.now - began > .seconds(1))
  }

  @Test func aWaitLastsWhileAProcessWorksAndEndsWhenAllAreIdle() async throws {
    let table = try table()
    table.idleTimeout = .milliseconds(100)
    let process = try table.launch("part", ["-c", "while :; do :; done"])
    defer { table.stop("-c", timeout: .zero) }
    let began = ContinuousClock.now
    let failure = await #expect(throws: StartFailure.self) {
      try await table.wait("part", "") {
        if .now - began > .seconds(3) { kill(process.pid, SIGSTOP) }
        return false
      }
    }
    #expect(.now - began > .seconds(3) && failure?.description.hasPrefix("part was not ready") == true)
  }

  @Test func aSignalEndsAWait() async throws {
    let table = try table { true }
    await #expect(throws: CancellationError.self) { try await table.wait("part", "") { false } }
  }

  @Test func aStalePidFileNamesNoProcess() throws {
    let run = try table().runDirectory
    let path = "\(run.path)/store-m1.\(getpid()).pid"
    try "of an earlier boot".write(toFile: path, atomically: false, encoding: .utf8)
    #expect(run.processes().isEmpty && access(path, F_OK) != 0)
  }
}
