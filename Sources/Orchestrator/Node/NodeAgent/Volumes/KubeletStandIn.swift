import CLinux
import Glibc
import Linux
import Synchronization

/// An idle process whose command line reads `kubelet --root-dir=…`.
///
/// Longhorn learns the kubelet directory from that command line, which it looks for in a pod with `hostPID`. The agent
/// keeps its own name, by which operators' scripts find it. Only a node that has started such a pod has the process. Its
/// `comm` isn't `kubelet`, so `pgrep kubelet` and kube-bench, which would judge its missing flags, don't find it.
public final class KubeletStandIn: Sendable {
  private static let mark: String = "--stand-in-for=martlet-node"

  private let directory: String
  /// The writing end of the process's standard input, which closes when the agent ends; negative before the start.
  private let lifeline: Mutex<CInt> = Mutex(-1)

  public init(for root: KubeletDirectory) { directory = root.isSubstitute ? KubeletDirectory.standard : root.path }

  /// Starts the process unless it runs.
  func ensure() throws {
    try lifeline.withLock { end in
      var state: pollfd = pollfd(fd: end, events: 0, revents: 0)
      // A pipe without a reader reports an error.
      if end >= 0, poll(&state, 1, 0) == 0 { return }
      var ends: [CInt] = [-1, -1]
      guard clinux_pipe_for_input(&ends) == 0 else { throw SystemError("pipe", "for the kubelet's stand-in") }
      defer { close(ends[0]) }
      if end >= 0 { close(end) }
      end = ends[1]
      // An upgrade may have put another version at the executable's path.
      var child: ChildProcess = ChildProcess("/proc/self/exe", ["--root-dir=\(directory)", Self.mark])
      (child.name, child.input, child.isDetached, child.directory) = ("kubelet", ends[0], true, "/")
      _ = try child.spawn()
    }
  }

  /// Waits for the agent's end and exits, if the arguments are a stand-in's.
  public static func runIfAsked(_ arguments: [String]) {
    guard arguments.count == 2, arguments[1] == mark else { return }
    var byte: UInt8 = 0
    while read(STDIN_FILENO, &byte, 1) < 0, errno == EINTR {}
    exit(0)
  }
}
