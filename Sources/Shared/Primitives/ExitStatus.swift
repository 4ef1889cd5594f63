/// The exit codes of Martlet's commands, by which a supervisor decides. `martlet ctl` has etcdctl's instead.
public enum ExitStatus: Int32, Sendable {
  case success = 0
  /// A ``StartFailure``, or any other error.
  case failure = 1
  /// A ``UsageFailure``.
  case usage = 2
  /// A store member under `martlet up` was removed from its cluster.
  case removed = 10
}
