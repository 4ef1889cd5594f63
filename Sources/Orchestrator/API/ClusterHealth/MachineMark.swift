import KubeAPI

/// How a part says that its machine owes a record of its health.
///
/// A supervised agent puts the mark into each heartbeat, with that heartbeat's time. A kubelet, an unsupervised agent
/// or an earlier release that takes the node over changes the time alone, and so voids the mark.
public enum MachineMark {
  /// The environment variable by which a supervisor gives its parts the machine's name.
  public static let variable: String = "MARTLET_MACHINE"
  private static let annotation: String = "martlet.io/machine"

  /// The annotations of a node's Lease that is renewed at `renewTime`.
  public static func annotations(machine: String, renewTime: String) -> Value {
    [annotation: Value("\(renewTime) \(machine)")]
  }

  /// The machine that reports for a Lease's node; nil if none does.
  public static func machine(ofLease lease: Value) -> String? {
    let words: [Substring] =
      lease["metadata"]["annotations"][annotation].string?.split(separator: " ", maxSplits: 1) ?? []
    guard words.count == 2, let time = try? Timestamp(String(words[0])), time == lease["spec"]["renewTime"].timestamp
    else { return nil }
    return String(words[1])
  }
}
