import ClusterPlan
import Diagnostics
import Foundation
import Linux
import Machines
import Primitives
import Synchronization

/// Installs and stops Martlet's systemd service, for `--service` and `martlet down`.
public enum SystemService {
  private static let systemctl = SystemProgram("systemctl")

  /// Source: sd_booted(3).
  private static var hasSystemd: Bool { access("/run/systemd/system", F_OK) == 0 }
  private static var isPackaged: Bool { ServiceUnit.packagedPaths.contains { access($0, F_OK) == 0 } }
  private static var hasUnit: Bool { isPackaged || access(ServiceUnit.ownPath, F_OK) == 0 }
  private static var hasOwnUnit: Bool { NodeFiles.text(ServiceUnit.ownPath)?.hasPrefix(ServiceUnit.ownMark) == true }

  /// The directory that the service runs, or would run; nil on a machine without the unit.
  public static var dataDirectory: String? {
    hasUnit ? ((try? ServiceSettings.load()) ?? .standard).dataDirectory : nil
  }

  /// Makes a command line the machine's service, starts it, and shows what it prints until it is ready.
  ///
  /// Where the start fails, the machine goes back to what it had: the former command line, or no service.
  ///
  /// - Parameter arguments: the whole command line without the program's name.
  public static func install(arguments: [String], join: JoinRequest?) async throws {
    var settings = ServiceSettings(
      commandLine: arguments, workingDirectory: FileManager.default.currentDirectoryPath,
      environment: ProcessInfo.processInfo.environment)
    settings.setJoinCredentials(of: join)
    let directory = settings.dataDirectory
    try ServiceDisk.checkMount(of: directory)
    guard hasSystemd else {
      throw StartFailure(
        "--service needs systemd, which is not running on this machine; let your init system run the same command "
          + "with \(ServiceSettings.flagsReplacingService(in: arguments)) instead of --service")
    }
    guard geteuid() == 0 else { throw StartFailure("--service installs a system service and needs root") }
    if let join, try !MachineState(directory: directory).hasJoined(directory: directory) { try join.checkSecrets() }
    if join?.token == nil, let refusal = refusal(in: directory) { throw refusal }
    let former = try? ServiceSettings.load()
    let wasRunning = !["inactive", "failed"].contains(try property("ActiveState"))
    let wasEnabled = try property("UnitFileState") == "enabled"
    let running = former ?? .standard
    guard !wasRunning || running.runs(settings.dataDirectory) else {
      throw StartFailure(
        "the service already uses \(running.dataDirectory), and a machine has one service: give that --data-dir, "
          + "or stop it first with 'martlet down --data-dir \(running.dataDirectory)'")
    }
    try writeUnit()
    do {
      try settings.store()
      // The disk is there, so an operator who has emptied the directory wants an empty cluster.
      ServiceDisk.forget()
      try control("enable")
      // systemctl doesn't sync the link that starts the service at boot.
      try Disk.ifPresent(Disk.syncDirectory("/etc/systemd/system/multi-user.target.wants"))
      printNow("martlet: starting \(ServiceUnit.name); Ctrl-C stops waiting, but leaves the service running")
      try await restartAndShow()
    } catch {
      try? control("stop")
      if !wasEnabled { try? control("disable") }
      if let former {
        try former.store()
      } else if wasEnabled || wasRunning {
        ServiceSettings.remove()
      } else {
        try uninstall()
      }
      if wasRunning { try control("start", "--no-block") }
      let outcome = wasRunning ? "restarting the service with its former flags" : "the service is not running"
      throw StartFailure("\(error) (\(outcome))").caused(by: error)
    }
    printNow(
      "martlet: \(ServiceUnit.name) is running and starts at boot. Logs: journalctl -u martlet")
  }

  /// Keeps needrestart from restarting a plain binary's service. Each start calls this, so an upgrade brings the rule.
  public static func exemptFromNeedrestart() {
    let path: String = ServiceUnit.restartRulePath
    guard hasSystemd, !isPackaged, !Disk.exists(path) else { return }
    do {
      try Disk.makeDirectories(URL(filePath: path).deletingLastPathComponent().path)
      try Disk.write(Array(ServiceUnit.restartRule.utf8), to: path, mode: 0o644)
    } catch { printError("martlet: needrestart may restart this service without a check of the quorum: \(error)") }
  }

  /// Whether `--service` has stored a command for this directory.
  public static func isInstalled(for directory: String) -> Bool {
    hasSystemd && hasUnit && (try? ServiceSettings.load())?.runs(directory) == true
  }

  /// Restarts the service with its stored command, and shows what it prints until it is ready.
  public static func restart() async throws { try await restartAndShow() }

  /// Returns once the machine no longer stands down. An exit would make systemd restart the service every 2 s. Blocks.
  public static func waitWhileStoodDown(in directory: String) {
    for second in 0... {
      guard let refusal = refusal(in: directory) else { return }
      if second % 3_600 == 0 {
        printNow("martlet: \(refusal)")
        Readiness.notify("STATUS=\(refusal)")
      }
      sleep(1)
    }
  }

  /// Nil also for a record that can't be read, which `martlet up` reports.
  private static func refusal(in directory: String) -> StartFailure? {
    guard let record = try? HistoryPlan(directory: directory).record, record.rejoins == nil else { return nil }
    return record.refusal(in: directory)
  }

  /// Stops the service, which leaves the pods running. Does nothing unless the service runs `dataDirectory`.
  ///
  /// - Parameter disable: also undoes `install`: the start at boot, the stored command line, a plain binary's unit.
  static func stop(dataDirectory: String, disable: Bool) throws {
    guard hasSystemd, hasUnit, ((try? ServiceSettings.load()) ?? .standard).runs(dataDirectory) else { return }
    guard geteuid() == 0 else { throw StartFailure("\(dataDirectory) belongs to \(ServiceUnit.name): run as root") }
    try control("stop")
    guard disable else { return }
    try control("disable")
    try uninstall()
  }

  private static func uninstall() throws {
    try? control("reset-failed")
    ServiceSettings.remove()
    unlink(ServiceUnit.restartRulePath)
    if !Disk.exists("/etc/needrestart/needrestart.conf") {
      for folder in ["/etc/needrestart/conf.d", "/etc/needrestart"] { rmdir(folder) }
    }
    guard hasOwnUnit else { return }
    unlink(ServiceUnit.ownPath)
    try reload()
  }

  /// Writes the unit, unless the package or the operator brought one.
  private static func writeUnit() throws {
    guard hasOwnUnit || !hasUnit else {
      if isPackaged, NodeFiles.ownExecutable != "/usr/bin/martlet" {
        printError("martlet: the service runs the package's /usr/bin/martlet, not \(NodeFiles.ownExecutable)")
      }
      return
    }
    let text = try ServiceUnit.ownMark + "\n" + ServiceUnit.text(executable: NodeFiles.ownExecutable)
    let path = URL(filePath: ServiceUnit.ownPath)
    let folder = SecretFiles(directory: path.deletingLastPathComponent().path)
    do { try folder.write(path.lastPathComponent, text, mode: 0o644) } catch { throw StartFailure(cause: error) }
    try reload()
  }

  /// - Throws: the service's last line, where it ends before it is ready.
  private static func restartAndShow() async throws {
    try control("stop")
    var journal = ServiceJournal()
    let start = Start()
    var last: String?
    var isReady = false
    while true {
      let result = start.result.withLock { $0 }
      // Stop a failed service before systemd restarts it.
      if case .failure? = result { try? control("stop") }
      let began = ContinuousClock.now
      let lines = journal.newLines()
      last = lines.last ?? last
      if case .failure(let error)? = result {
        for line in lines.dropLast() { printNow(line) }
        guard let last else { throw error }
        throw StartFailure(String(last.trimmingPrefix("martlet: ")))
      }
      for line in lines { printNow(line) }
      // One round more: the greeting may come a moment after the notification.
      if isReady { return }
      isReady = result != nil
      // On a slow machine journalctl would take a third of the CPU from the start that it reports on.
      let next = began + min((.now - began) * 20, .seconds(30))
      repeat {
        try await Task.sleep(for: .milliseconds(500))
      } while ContinuousClock.now < next && start.result.withLock({ $0 == nil })
    }
  }

  /// `systemctl start`, which blocks until the service is ready or has ended, on a thread of its own.
  private final class Start: Sendable {
    let result = Mutex<Result<Void, any Error>?>(nil)

    init() {
      Thread.detachNewThread { [self] in
        let outcome = Result { try SystemService.control("start") }
        result.withLock { $0 = outcome }
      }
    }
  }

  private static func control(_ words: String...) throws { _ = try ask(words + [ServiceUnit.name]) }
  private static func reload() throws { _ = try ask(["daemon-reload"]) }

  private static func property(_ name: String) throws -> String {
    try ask(["show", "--value", "--property=\(name)", ServiceUnit.name])
  }

  private static func ask(_ arguments: [String]) throws -> String {
    do {
      let output = try systemctl.output(["--no-ask-password"] + arguments)
      return String(decoding: output, as: UTF8.self).trimmingCharacters(in: .newlines)
    } catch {
      throw StartFailure("systemctl \(arguments.joined(separator: " "))", cause: error)
    }
  }
}
