/// What an operator should read in the log: a constant message, which may name its values in braces.
public struct ReplicaWarning: Sendable, ExpressibleByStringLiteral {
  public let message: String
  public let values: [String: any CustomStringConvertible & Sendable]

  public init(_ message: String, _ values: [String: any CustomStringConvertible & Sendable]) {
    self.message = message
    self.values = values
  }

  public init(stringLiteral message: String) { self.init(message, [:]) }

  public static func damagedFilesDeleted(_ folders: [String]) -> ReplicaWarning {
    ReplicaWarning(
      "deleted the damaged files in {folders} to free disk space for the repair; a majority has their data",
      ["folders": folders.joined(separator: " and ")])
  }
}

/// The warnings that operators search etcd's log for, in etcd's words.
extension ReplicaWarning {
  /// etcd's threshold for `slowSync`.
  static let slowSyncDuration: Duration = .seconds(1)

  /// - Parameter request: a description of the requests. They are applied, read and timed in batches.
  public static func slowRequest(_ request: String, took: Duration, expected: Duration) -> ReplicaWarning {
    ReplicaWarning("apply request took too long", ["request": request, "took": took, "expected-duration": expected])
  }

  static func slowSync(took: Duration) -> ReplicaWarning {
    ReplicaWarning("slow fdatasync", ["took": took, "expected-duration": slowSyncDuration])
  }

  /// Nil unless more than two heartbeat intervals lay between two turns of a leader's core.
  static func lateHeartbeat(after gap: Duration, interval: Duration) -> ReplicaWarning? {
    guard gap > interval + interval else { return nil }
    return ReplicaWarning(
      "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
      ["heartbeat-interval": interval, "expected-duration": interval * 2, "exceeded-duration": gap - interval * 2])
  }
}
