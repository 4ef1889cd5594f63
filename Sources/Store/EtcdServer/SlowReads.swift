import Replica

/// Reports reads that took longer than `--warning-apply-duration`. As in etcd, the wait for the quorum counts.
public struct SlowReads: Sendable {
  private let threshold: Duration
  private let warn: @Sendable (ReplicaWarning) -> Void

  public init(threshold: Duration, warn: @escaping @Sendable (ReplicaWarning) -> Void) {
    self.threshold = threshold
    self.warn = warn
  }

  func check(nanoseconds: UInt64, _ request: @autoclosure () -> String) {
    let took = Duration.nanoseconds(nanoseconds)
    if took > threshold { warn(.slowRequest(request(), took: took, expected: threshold)) }
  }
}
