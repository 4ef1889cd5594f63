import Diagnostics
import Glibc
import KubeClient
import Linux
import Logging
import NIOCore
import Primitives
import Synchronization

/// Takes the reports of a supervised scheduler or controller manager. Sending one writes nothing to the disk.
///
/// A report is a datagram with the sender's pid and the milliseconds of the monotonic clock, so that the supervisor
/// needn't wake for it.
public final class WatchdogSocket: WatchedLeader {
  /// The environment variable that gives the parts the machine's name, a space and the sockets' folder.
  private static let variable: String = "MARTLET_WATCHDOG"

  /// The directory of the sockets, whose own path may be too long for a socket address.
  final class Folder: Sendable {
    fileprivate let path: String
    private let descriptor: CInt

    /// The parts that start while this exists report to the sockets in it.
    init(_ directory: String, machine: String) {
      descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
      path = "/proc/\(getpid())/fd/\(descriptor)"
      setenv(variable, "\(machine) \(path)", 1)
    }

    deinit { close(descriptor) }

    static func withdraw() { unsetenv(variable) }
  }

  private struct State {
    /// Negative once the socket is closed.
    var descriptor: CInt
    /// The sender and the time of the newest report.
    var pid: pid_t?
    var untakenTime: Int?
  }

  private let part: String
  private let folder: Folder
  private let state: Mutex<State>

  /// - Parameter part: the subcommand of the process.
  /// - Returns: nil where no socket can be made, as on a full disk. The part then keeps the ordinary timing.
  init?(for part: String, in folder: Folder) {
    let (descriptor, path): (CInt, String) = (Self.makeSocket(), Self.path(of: part, in: folder.path))
    unlink(path)
    guard UnixSocket.withAddress(path, { bind(descriptor, $0, $1) }) == 0 else {
      close(descriptor)
      return nil
    }
    (self.part, self.folder) = (part, folder)
    state = Mutex(State(descriptor: descriptor))
  }

  deinit { refuseReports() }

  /// This process's link to the supervisor that started it; nil if it has none.
  public static func link(of part: String) -> WatchdogLink? {
    guard let words: [Substring] = getenv(variable).map({ String(cString: $0).split(separator: " ") }), words.count == 2
    else { return nil }
    let path: String = Self.path(of: part, in: String(words[1]))
    // Only the other part may be watched.
    guard access(path, F_OK) == 0 else { return nil }
    let descriptor: CInt = makeSocket()
    return WatchdogLink(machine: String(words[0])) {
      let report: String = "\(getpid()) \(milliseconds)"
      let count: Int = report.utf8.count
      return UnixSocket.withAddress(path) { sendto(descriptor, report, count, CInt(MSG_DONTWAIT), $0, $1) } == count
    }
  }

  private static func path(of part: String, in folder: String) -> String { "\(folder)/watchdog-\(part).sock" }

  private static func makeSocket() -> CInt { socket(AF_UNIX, CInt(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0) }

  /// NIO reads `CLOCK_MONOTONIC`, which is the same in all processes.
  private static var milliseconds: Int { Int(NIODeadline.now().uptimeNanoseconds / 1_000_000) }

  /// The part's next report fails, upon which it returns to the ordinary timing.
  func refuseReports() {
    let descriptor: CInt = state.withLock { exchange(&$0.descriptor, with: -1) }
    guard descriptor >= 0 else { return }
    unlink(Self.path(of: part, in: folder.path))
    close(descriptor)
  }

  private static func receive(into state: inout State) {
    var bytes: [UInt8] = [UInt8](repeating: 0, count: 64)
    while case let count = recv(state.descriptor, &bytes, bytes.count, CInt(MSG_DONTWAIT)), count >= 0 {
      let numbers: [Int] = String(decoding: bytes[..<count], as: UTF8.self).split(separator: " ").compactMap { Int($0) }
      guard numbers.count == 2, let pid = pid_t(exactly: numbers[0]), pid > 0, numbers[1] >= 0 else { continue }
      (state.pid, state.untakenTime) = (pid, numbers[1])
    }
  }

  var hasReport: Bool {
    state.withLock { state in
      Self.receive(into: &state)
      return state.pid != nil
    }
  }

  public func takeReport() -> Duration? {
    state.withLock { state in
      Self.receive(into: &state)
      return state.untakenTime.take().map { .milliseconds(max(Self.milliseconds - $0, 0)) }
    }
  }

  /// The last reporter, unless it has ended. Its pid may then be another process's.
  private var process: pid_t? {
    guard let pid: pid_t = state.withLock({ $0.pid }), ProcessStatus(of: "\(pid)")?.parent == "\(getpid())",
      (try? Disk.read("/proc/\(pid)/cmdline"))?.starts(with: "martlet\0\(part)\0".utf8) == true
    else { return nil }
    return pid
  }

  public var isBusy: Bool { process.map(ManagedProcess.isBusy) ?? false }

  public func kill(afterSilence silence: Duration) {
    guard let process else { return }
    Glibc.kill(process, SIGKILL)
    say(
      "{part} hangs: it has shown no sign of work for {seconds} s while the API server answers; killing it",
      metadata: ["part": "\(part)", "seconds": "\(silence.components.seconds)"])
  }
}
