import Glibc
import Linux
import Logging
import Synchronization

/// The end of all pods, when their node is shut down.
extension CrunRuntime {
  /// Marks every container that has not ended as interrupted, and those that start from now on. Comes before the first
  /// hook or signal: a container may also exit because another one has.
  public func beginShutdown() async {
    let directories = state.withLock { state in
      state.isShuttingDown = true
      var directories: [String] = []
      for (sandbox, known) in state.sandboxes where known.isReady {
        for (id, container) in known.containers where !known.interrupted.contains(id) {
          if case .exited = container.state.state { continue }
          state.sandboxes[sandbox]?.interrupted.insert(id)
          directories.append(SandboxFiles.container(directory(sandbox), id))
        }
      }
      return directories
    }
    try? await blocking { [logger] in
      for directory in directories {
        do { try Disk.write([], to: SandboxFiles.interrupted(directory)) } catch {
          logger.error(
            "cannot record the shutdown; containers that exit 0 may count as completed after reboot: {error}",
            metadata: ["error": "\(error)"])
        }
      }
    }
  }

  /// Stops all pods, stage by stage. Containers get their stop signal and their pod's grace period, but no more than
  /// `grace`. Their records stay.
  public func stopAllPods(grace: Duration) async {
    await beginShutdown()
    for stage in ShutdownStage.allCases { await stopPods(of: stage, grace: grace) }
  }

  private func stopPods(of stage: ShutdownStage, grace: Duration) async {
    let sandboxes = state.withLock { $0.sandboxes.values.filter { ShutdownStage($0.record) == stage } }
    await withTaskGroup(of: Void.self) { group in
      for sandbox in sandboxes {
        let record = sandbox.record
        group.addTask { [self] in
          let own = record.graceSeconds.map { Duration.seconds($0) } ?? grace
          let running = runningContainers(in: record.id)
          // Stop the containers in a separate task: a shim that doesn't answer must not delay the shutdown.
          let asking = Task { for id in running { try? await stopContainer(id, timeout: min(own, grace)) } }
          let deadline = ContinuousClock.now + min(own, grace)
          while !runningContainers(in: record.id).isEmpty, ContinuousClock.now < deadline {
            try? await Task.sleep(for: .milliseconds(10))
          }
          let watchdog = Task {
            try await Task.sleep(for: .milliseconds(Limits.shimEndMilliseconds))
            if let shim = sandbox.shim, shim.isAlive { kill(shim.pid, SIGKILL) }
          }
          do { try await stopPodSandbox(record.id) } catch {
            logger.error(
              "pod {namespace}/{pod}: {error}",
              metadata: [
                "msg": "cannot stop the pod", "namespace": "\(record.namespace)", "pod": "\(record.name)",
                "error": "\(error)",
              ])
          }
          watchdog.cancel()
          await asking.value
          cgroups.remove(record.cgroupPath)
        }
      }
    }
  }

  func runningContainers(in sandbox: SandboxID) -> [ContainerID] {
    (state.withLock { $0.sandboxes[sandbox]?.containers } ?? [:]).compactMap { id, container in
      if case .running = container.state.state { id } else { nil }
    }
  }

  /// Whether the node is shutting down, and the container would not see its stop signal.
  func delaysShutdownInVain(_ id: ContainerID) -> Bool {
    let found = state.withLock { state -> (sandbox: SandboxID, signal: Int32)? in
      guard state.isShuttingDown, let sandbox = state.owners[id],
        let container = state.sandboxes[sandbox]?.containers[id], !container.state.isStopping
      else { return nil }
      return (sandbox, container.record.stopSignal)
    }
    guard let found else { return false }
    let files = SandboxFiles.container(directory(found.sandbox), id)
    return Disk.readLine(files + "/pid").flatMap { pid_t($0) }.map { Self.discards(found.signal, pid: $0) } ?? false
  }

  static func discards(_ signal: Int32, pid: pid_t) -> Bool {
    // Twice: the two files aren't read at one moment.
    (0..<2).allSatisfy { _ in
      discards(signal, status: Disk.readLine("/proc/\(pid)/status") ?? "", waitsIn: Disk.readLine("/proc/\(pid)/wchan"))
    }
  }

  /// Whether the kernel would discard the signal, so that waiting for the process is pointless. The kernel discards a
  /// signal for process 1 of a container unless the process catches it, blocks it or waits for it. Source:
  /// pid_namespaces(7), proc_pid_status(5).
  ///
  /// - Parameter waitsIn: the kernel function in which the process sleeps; `0` if it is running, or if the kernel
  ///   doesn't report the function.
  static func discards(_ signal: Int32, status: String, waitsIn: String?) -> Bool {
    var fields: [Substring: [Substring]] = [:]
    for line in status.split(separator: "\n") {
      let words = line.split(whereSeparator: \.isWhitespace)
      if let name = words.first { fields[name] = Array(words.dropFirst()) }
    }
    guard fields["NSpid:"]?.last == "1", let waitsIn, !waitsIn.contains("sigtimedwait"),
      waitsIn != "0" || fields["State:"]?.first == "R"
    else { return false }
    return ["SigCgt:", "SigBlk:"].allSatisfy { (name: Substring) in
      guard let mask = fields[name]?.first.flatMap({ UInt64($0, radix: 16) }) else { return false }
      return mask & (1 << UInt64(signal - 1)) == 0
    }
  }
}
