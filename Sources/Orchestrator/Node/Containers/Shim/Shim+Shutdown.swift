import CLinux
import Glibc
import Linux

/// Handles a machine shutdown during which no agent has stopped the pod.
///
/// At the very end of a shutdown init sends SIGTERM to all processes, and waits 90 s for them. The containers get that
/// signal directly, so their exit codes say nothing about their work. systemd suspends all processes while it sends the
/// signals, so the shim receives its own signal before it can see a container exit.
extension Shim {
  mutating func beginShutdown() {
    isShuttingDown = true
    let seconds = min(record.graceSeconds ?? Limits.shutdownSeconds, Limits.shutdownSeconds)
    for (id, container) in containers {
      let isDeaf = CrunRuntime.discards(container.record.stopSignal, pid: container.pid)
      // Many programs take a second SIGTERM as the order to give up a clean stop.
      if ShutdownSignal.number == SIGTERM, container.record.stopSignal == SIGTERM { states[id]?.isStopping = true }
      stop(id, milliseconds: isDeaf ? 0 : seconds * 1_000)
    }
  }
}

/// The signal of a machine shutdown: SIGTERM from process 1, or SIGPWR from any process. A SIGTERM from another sender,
/// such as `pkill martlet`, is meant for the agent.
///
/// The shim has one thread, so the handler never runs beside the code that reads these variables.
enum ShutdownSignal {
  /// Which signal has come; 0 for none.
  nonisolated(unsafe) private(set) static var number: Int32 = 0
  /// Becomes readable with the signal, which may arrive just before `poll` is called.
  nonisolated(unsafe) private(set) static var descriptor: Int32 = -1
  nonisolated(unsafe) private static var writeEnd: Int32 = -1

  static var hasArrived: Bool { number != 0 }

  static func install() throws(SystemError) {
    var ends: [Int32] = [-1, -1]
    try SystemError.check(clinux_pipe(&ends), "create a pipe")
    (number, descriptor, writeEnd) = (0, ends[0], ends[1])
    var action = sigaction()
    action.sa_flags = SA_SIGINFO | SA_RESTART
    action.__sigaction_handler.sa_sigaction = { number, info, _ in
      guard !ShutdownSignal.hasArrived, number == SIGPWR || info?.pointee._sifields._kill.si_pid == 1 else { return }
      ShutdownSignal.number = number
      var byte: UInt8 = 0
      _ = write(ShutdownSignal.writeEnd, &byte, 1)
    }
    for number in [SIGTERM, SIGPWR] where sigaction(number, &action, nil) != 0 { throw SystemError("sigaction") }
  }
}
