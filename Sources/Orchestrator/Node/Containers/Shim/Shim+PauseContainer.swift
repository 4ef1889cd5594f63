import CLinux
import Glibc
import Images
import Linux

extension Shim {
  /// The process that holds the pod's process namespace; see ``PauseContainer``.
  struct PauseProcess {
    let pid: pid_t
    /// A pidfd, readable once the process has ended.
    let process: Int32
  }

  /// Starts the pause container, if the pod's containers share a process namespace. The agent finds its pid in
  /// the directory, for the containers to join.
  static func startPauseContainer(_ record: SandboxRecord, _ directory: String) throws -> PauseProcess? {
    guard record.sharesProcesses else { return nil }
    guard let program = PauseContainer.program else {
      throw RuntimeError(
        .unavailable, "shareProcessNamespace is not supported on \(Machine.architecture)")
    }
    let own = SandboxFiles.processes(directory)
    try Disk.makeDirectories(own + "/rootfs", mode: 0o755)
    try Disk.write(program, to: own + "/rootfs/pause", mode: 0o555, isDurable: false)
    try Disk.write(
      PauseContainer.bundle(record.cgroups, cgroupPath: "\(record.cgroupPath)/\(record.id)"),
      to: own + "/config.json", isDurable: false)
    let errors = own + "/crun.log"
    func run() -> Int32? {
      Crun(record).run(
        ["run", "--detach", "--bundle", own, "--pid-file", own + "/pid", record.id.rawValue], log: errors)
    }
    let users = PodUsers(record, in: directory)
    try users?.own(own + "/rootfs")
    let code = if let users { try users.withBundle(own, run) } else { run() }
    guard code == 0 else { throw failure("run", code, errors) }
    guard let pid = Disk.readLine(own + "/pid").flatMap({ pid_t($0) }) else {
      throw RuntimeError(.startFailed, "crun wrote no process id")
    }
    try Disk.write(ProcessIdentity(pid).json, to: SandboxFiles.process(own), isDurable: false)
    // When memory runs out, all others go before it, for with it they go too. Not everywhere may the shim ask
    // for that, so it isn't in the bundle, where a refusal would fail the pod.
    OOMScore.sandbox.apply(to: pid)
    return PauseProcess(
      pid: pid, process: try SystemError.check(clinux_pidfd_open(pid), "watch process", "\(pid)"))
  }

  /// Ends the namespace, and whatever still runs in it.
  func stopPauseContainer() {
    guard let pauseProcess else { return }
    kill(pauseProcess.pid, SIGKILL)
    var wait = pollfd(fd: pauseProcess.process, events: Int16(POLLIN), revents: 0)
    _ = poll(&wait, 1, 10_000)
    var code: Int32 = 0
    var signal: Int32 = 0
    _ = clinux_reap(pauseProcess.pid, &code, &signal)
    _ = Crun(record).run(["delete", "--force", record.id.rawValue])
  }
}
