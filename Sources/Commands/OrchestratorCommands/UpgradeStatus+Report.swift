import KubeAPI
import KubeClient
import StoreMember

extension UpgradeStatus {
  /// The upgrade's part of the cluster's verdict.
  var report: Value {
    [
      "summary": Value(summary), "recent": Value(isRecent(at: Timestamp.wallClock().secondsSinceEpoch)),
      "featureLevel": Value(Int(level)),
      "heldUntil": pendingLevel.flatMap { _ in until }.map { Value(Timestamp(secondsSinceEpoch: $0)) } ?? .null,
    ]
  }
}
