import CLinux
import Glibc
import Images
import KubeAPI
import KubeClient
import Linux

/// How containers outlive their shim.
///
/// Three things would end with a shim that is killed, and each is kept in another way:
///
/// | what | kept by |
/// |---|---|
/// | the sandbox's namespaces and mounts | the *holder*: the pause program, which sleeps in all of them |
/// | the reader of a container's output | a named pipe that the container has open for reading, too |
/// | who the containers are | `process.json` and `status.json` |
///
/// The agent then starts another shim in the holder's namespaces, which adopts the containers. It isn't their parent,
/// so it may miss an exit code. Until it comes, a container that has filled its pipe waits. A terminal and a standard
/// input can't be kept: they close.
extension Shim {
  /// Starts the holder. A pod runs without one, too, but then ends with its shim.
  static func startHolder(_ directory: String) {
    guard let program = PauseContainer.program else { return }
    do {
      try Disk.write(program, to: directory + "/pause", mode: 0o500, isDurable: false)
      var holder = ChildProcess(directory + "/pause", [])
      holder.directory = "/"
      let process = ProcessIdentity(try holder.start())
      do { try Disk.write(process.json, to: SandboxFiles.holder(directory), isDurable: false) } catch {
        process.end()
        throw error
      }
    } catch {
      complain("cannot start the pause process, so the pod will stop if this shim exits: \(error)")
    }
  }

  /// Enters the holder's IPC and UTS namespaces. The agent has already started this process in the others.
  static func enter(_ holder: ProcessIdentity) throws(SystemError) {
    for (name, kind) in [("ipc", CLINUX_NEW_IPC), ("uts", CLINUX_NEW_UTS)] {
      let namespace = try Descriptor(opening: "/proc/\(holder.pid)/ns/\(name)", O_RDONLY)
      try SystemError.check(clinux_setns(namespace.number, kind), "enter the namespace", name)
    }
  }

  /// Makes the pipe of one of a container's streams.
  ///
  /// - Returns: the shim's end and the container's end. The container's end is also open for reading, so a write never
  ///   fails for lack of a reader.
  static func makePipe(_ stream: Int, in container: String) throws(SystemError) -> (ours: Int32, theirs: Int32) {
    let path = SandboxFiles.pipe(container, stream)
    unlink(path)
    guard mkfifo(path, 0o600) == 0 else { throw SystemError("mkfifo", path) }
    let theirs = try Descriptor(opening: path, O_RDWR)
    let ours = try Descriptor(opening: path, O_RDONLY | O_NONBLOCK)
    // Programs reopen the pipe as /dev/stdout, even after they have changed their user.
    fchmod(theirs.number, 0o666)
    return (ours.release(), theirs.release())
  }

  /// Takes over the containers of the shim before this one.
  mutating func adoptContainers() {
    for name in Disk.names(in: directory + "/containers") {
      let id = ContainerID(rawValue: name)
      let files = SandboxFiles.container(directory, id)
      guard let container = (try? Disk.readJSON(files + "/container.json")).flatMap({ ContainerRecord($0) }) else {
        continue
      }
      let state = ContainerState(in: files, container)
      guard state.state != .created else {
        // That shim may have died while it prepared the start. Nothing ran, so the agent recreates the container.
        remove(id, container)
        continue
      }
      states[id] = state
      guard case .running(let since) = state.state else { continue }
      do {
        try adopt(id, container, since: since)
      } catch {
        remove(id, container)
        let exit = ContainerStatus.Exit(
          code: 137, startedAt: since, finishedAt: .wallClock(), reason: "ContainerStatusUnknown", message: "\(error)")
        set(id, ContainerState(state: .exited(exit), isStopping: state.isStopping))
      }
    }
  }

  private mutating func adopt(_ id: ContainerID, _ container: ContainerRecord, since: Timestamp) throws {
    let files = SandboxFiles.container(directory, id)
    guard !container.hasTerminal else {
      throw RuntimeError(.notFound, "the container's terminal closed when its shim exited")
    }
    guard Disk.exists(SandboxFiles.status(files)) else {
      throw RuntimeError(.notFound, "the shim exited while starting the container")
    }
    let log = try ContainerLog(container.logPath, rotation: container.logRotation)
    guard let identity = ProcessIdentity(file: SandboxFiles.process(files)), let process = identity.open() else {
      throw RuntimeError(.notFound, "the container exited while it had no shim; its exit code is not known")
    }
    // A lock that fails is no reason to end a running container.
    for layer in container.layers + container.imageMounts.flatMap(\.layers) { try? hold(layer) }
    let pipes = (0..<2).map { open(SandboxFiles.pipe(files, $0), O_RDONLY | O_NONBLOCK | O_CLOEXEC) }
    containers[id] = RunningContainer(
      pid: identity.pid, process: process, pipes: pipes, input: -1, terminal: -1, startedAt: since, record: container,
      killAt: nil, log: .init(log))
    // The stop deadline was lost with the previous shim, so the grace period starts again.
    if states[id]?.isStopping == true { stop(id, milliseconds: min(record.graceSeconds ?? 30, 86_400) * 1_000) }
  }

  /// The pause container of the shim before this one.
  static func adoptPauseContainer(_ record: SandboxRecord, _ directory: String) throws -> PauseProcess? {
    guard record.sharesProcesses else { return nil }
    guard let identity = ProcessIdentity(file: SandboxFiles.process(SandboxFiles.processes(directory))),
      let process = identity.open()
    else { throw RuntimeError(.notFound, "the pause container has exited") }
    return PauseProcess(pid: identity.pid, process: process)
  }
}
