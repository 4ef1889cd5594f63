import Glibc
import Linux

/// The `oom_score_adj` of the processes that run pods. It is below every container's score, which is at least -997.
public enum OOMScore: Int64, Sendable {
  /// As kubelet.
  case agent = -999
  /// Shims and pause processes, as containerd's.
  case sandbox = -998

  /// Does nothing without CAP_SYS_RESOURCE. No container's score is then below the agent's either.
  public func apply(to pid: pid_t = getpid()) {
    _ = try? Descriptor(opening: "/proc/\(pid)/oom_score_adj", O_WRONLY).writeAll(Array("\(rawValue)".utf8))
  }

  /// A program that has its own score from the start, so that none of its children inherits the caller's.
  static func program(_ path: String, _ arguments: [String], score: Int) -> ChildProcess {
    ChildProcess(
      "/bin/sh", ["-c", "echo \(score) 2>&- >/proc/self/oom_score_adj; exec \"$@\"", "sh", path] + arguments)
  }
}
