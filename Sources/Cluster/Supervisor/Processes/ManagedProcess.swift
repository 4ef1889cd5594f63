import CLinux
import ClusterPlan
import HealthEvidence
import Linux
import Primitives

#if canImport(Glibc)
  import Glibc
#endif

/// One part of the cluster as a child process: this binary with a subcommand.
final class ManagedProcess {
  let name: String
  let arguments: [String]
  let logPath: String
  private(set) var pid: pid_t = 0
  /// The directory that records the process for a later supervisor; nil for a short-lived process.
  private let runDirectory: RunDirectory?
  private(set) var record: RunDirectory.Process?
  private var startedAt = ContinuousClock.now
  /// The size of its log at its last start. The log outlives starts.
  private var logStart = 0
  private var restarts: RestartPlan = RestartPlan()
  private(set) var history: ProcessHistory = ProcessHistory()
  /// How it ended, if it did: an exit code, or the signal that killed it.
  private(set) var end: ProcessEnd?

  enum Network {
    case machine
    /// A namespace of its own.
    case new
    case joined(NetworkNamespace)
  }

  var network = Network.machine
  /// Variables beside the supervisor's own.
  var environment: [String: String] = [:]
  /// Nil for the supervisor's own program, even after another release has replaced its file. That release might refuse
  /// the arguments.
  var executable: String?

  private static let origin: ContinuousClock.Instant = .now
  /// The present, as the histories count it.
  static var uptime: Duration { origin.duration(to: .now) }

  init(name: String, arguments: [String], logPath: String, runDirectory: RunDirectory? = nil) {
    self.name = name
    self.arguments = arguments
    self.logPath = logPath
    self.runDirectory = runDirectory
  }

  /// Whether it runs another program than Martlet.
  var isForeign: Bool = false
  /// Its subcommand, or the name of another program.
  var part: String { isForeign ? name : arguments[0] }
  var isRunning: Bool { pid > 0 && end == nil }

  var isBusy: Bool { isRunning && Self.isBusy(pid) }

  /// Whether a thread runs, waits for a CPU or waits for the disk.
  static func isBusy(_ pid: pid_t) -> Bool {
    Disk.names(in: "/proc/\(pid)/task").contains { thread in
      ["R", "D"].contains(ProcessStatus(of: "\(pid)/task/\(thread)")?.state)
    }
  }

  /// What to do about a process that has ended; nil while it runs. Each `restart` counts as an attempt.
  func nextAction() -> RestartPlan.Action? { end.map { restarts.ended($0, sinceStart: .now - startedAt) } }

  /// Starts the process, its output appended to its log.
  func start(notifying socket: NotifySocket? = nil) throws {
    startedAt = .now
    var log: Int32 = open(logPath, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
    // A disk that has failed since the first start must not keep the part down. It then logs where the supervisor does.
    let hasOwnLog: Bool = log >= 0
    if !hasOwnLog, pid > 0 { log = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3) }
    guard log >= 0 else { throw StartFailure("cannot write \(logPath): \(errorText(errno))") }
    defer { close(log) }
    if hasOwnLog { logStart = max(0, lseek(log, 0, SEEK_END)) }
    var child = ChildProcess(executable ?? NodeFiles.ownExecutable, arguments)
    child.name = "martlet"
    child.environment = nil
    child.output = log
    child.error = log
    switch network {
    case .machine: break
    case .new: child.namespaces = CLINUX_NEW_NETWORK
    case .joined(let namespace): child.networkNamespace = namespace.descriptor
    }
    // Only the supervisor should receive Ctrl-C, so that it can stop the parts in order.
    child.hasOwnProcessGroup = true
    if let socket { setenv("NOTIFY_SOCKET", socket.path, 1) }
    for (name, value) in environment { setenv(name, value, 1) }
    defer { for name in environment.keys + ["NOTIFY_SOCKET"] { unsetenv(name) } }
    do {
      if PartName.isLasting(name) {
        child.directory = runDirectory?.path
        pid = try child.spawn()
      } else {
        pid = try Supervision.start { input in
          child.input = input
          return try PartPriority.apply(of: part, to: child.spawn)
        }
      }
    } catch {
      throw StartFailure("cannot start \(name)", cause: error)
    }
    end = nil
    history.started(at: Self.uptime)
    record = runDirectory?.record(name: name, pid: pid)
  }

  /// Notes the end of the process, if it has come.
  func poll() {
    guard isRunning else { return }
    var code: Int32 = 0
    var signal: Int32 = 0
    if clinux_reap(pid, &code, &signal) == pid {
      let end: ProcessEnd = signal != 0 ? .signal(signal) : .code(code)
      self.end = end
      // A process that was killed had no last words.
      let words: String = signal != 0 || code == 0 ? "" : logTail(lines: 1)
      history.exited(at: Self.uptime, error: words.isEmpty ? "\(end)" : "\(end): \(words)")
    }
  }

  func waitForEnd() {
    poll()
    while isRunning {
      usleep(10_000)
      poll()
    }
  }

  /// The last lines that it has logged since its last start.
  func logTail(lines: Int = 8) -> String {
    guard let file = fopen(logPath, "r") else { return "" }
    defer { fclose(file) }
    fseek(file, 0, SEEK_END)
    let size = ftell(file)
    // A log that is smaller now has been rotated.
    fseek(file, max(size < logStart ? 0 : logStart, size - 8192), SEEK_SET)
    var bytes = [UInt8](repeating: 0, count: 8192)
    let count = fread(&bytes, 1, bytes.count, file)
    return String(decoding: bytes[..<count], as: UTF8.self).split(separator: "\n")
      .suffix(lines).joined(separator: "\n")
  }
}
