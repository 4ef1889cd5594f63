import ArgumentParser
import Controllers
import Primitives

/// The flags of ``NodeMonitoring``, by kube-controller-manager's names.
struct NodeMonitoringFlags: ParsableArguments {
  @Option(help: "How often node heartbeats are checked.")
  var nodeMonitorPeriod = "5s"

  @Option(help: "Time without a heartbeat after which a node is marked unhealthy.")
  var nodeMonitorGracePeriod = "50s"

  @Option(help: "Grace period for a node that has never reported.")
  var nodeStartupGracePeriod = "1m0s"

  @Option(help: "Unhealthy nodes per second on which pod eviction starts.")
  var nodeEvictionRate = 0.1

  @Option(help: "Eviction rate in a large zone once --unhealthy-zone-threshold is reached.")
  var secondaryNodeEvictionRate = 0.01

  @Option(help: "Node count above which a zone is large; smaller ones stop evicting at --unhealthy-zone-threshold.")
  var largeClusterSizeThreshold = 50

  @Option(help: "Fraction of unhealthy nodes at which eviction slows down or stops.")
  var unhealthyZoneThreshold = 0.55

  @Option(help: "Whether an unhealthy node keeps its mounted CSI volumes until it is tainted as out of service.")
  var disableForceDetachOnTimeout: Bool = false

  @Option(help: "Finished pods to keep, beyond which evicted and then the oldest ones are deleted; 0 keeps all.")
  var terminatedPodGcThreshold: Int = 12_500

  func settings() throws -> NodeMonitoring {
    var settings = NodeMonitoring()
    settings.period = try Self.duration(nodeMonitorPeriod, "--node-monitor-period")
    settings.gracePeriod = try Self.duration(nodeMonitorGracePeriod, "--node-monitor-grace-period")
    settings.startupGracePeriod = try Self.duration(
      nodeStartupGracePeriod, "--node-startup-grace-period")
    guard nodeEvictionRate >= 0, secondaryNodeEvictionRate >= 0, largeClusterSizeThreshold >= 0,
      (0...1).contains(unhealthyZoneThreshold)
    else {
      throw UsageFailure("eviction rates and thresholds must not be negative, and --unhealthy-zone-threshold at most 1")
    }
    settings.evictionRate = nodeEvictionRate
    settings.secondaryEvictionRate = secondaryNodeEvictionRate
    settings.largeClusterSize = largeClusterSizeThreshold
    settings.unhealthyThreshold = unhealthyZoneThreshold
    settings.forcesDetachOnTimeout = !disableForceDetachOnTimeout
    settings.endedPodLimit = terminatedPodGcThreshold
    return settings
  }

  static func duration(_ text: String, _ flag: String) throws -> Duration {
    guard let duration = GoDuration.parse(text), duration > .zero else {
      throw UsageFailure("\(flag) must be a duration such as 5s or 1m30s, not '\(text)'")
    }
    return duration
  }
}
