/// How nodes are watched and how fast lost ones are given up: kube-controller-manager's flags of the same names.
public struct NodeMonitoring: Sendable {
  /// How often silence is looked for: `--node-monitor-period`.
  public var period: Duration = .seconds(5)
  /// Silence after which a node counts as lost: `--node-monitor-grace-period`.
  public var gracePeriod: Duration = .seconds(50)
  /// The same for a node that has never said how it is: `--node-startup-grace-period`.
  public var startupGracePeriod: Duration = .seconds(60)
  /// Nodes a second whose pods may begin to leave: `--node-eviction-rate`.
  public var evictionRate = 0.1
  /// The same where many nodes are lost in a large zone: `--secondary-node-eviction-rate`.
  public var secondaryEvictionRate = 0.01
  /// From how many nodes on a zone is large; in a smaller one no eviction starts while many nodes are
  /// lost: `--large-cluster-size-threshold`.
  public var largeClusterSize = 50
  /// The part of the nodes that must be lost to be many: `--unhealthy-zone-threshold`.
  public var unhealthyThreshold = 0.55
  /// Whether a lost node's volumes are detached after a while: not with `--disable-force-detach-on-timeout`.
  public var forcesDetachOnTimeout: Bool = true
  /// Ended pods that stay, or all if it is not positive: `--terminated-pod-gc-threshold`.
  public var endedPodLimit: Int = 12_500

  public init() {}

  /// How fast evictions may start in a zone with such nodes, in nodes a second. See ``ZoneHealth``.
  func evictionRate(ready: Int, notReady: Int) -> Double {
    guard ready > 0, notReady > 2, Double(notReady) / Double(ready + notReady) >= unhealthyThreshold else {
      return evictionRate
    }
    return ready + notReady > largeClusterSize ? secondaryEvictionRate : 0
  }
}
