import ArgumentParser
import Foundation
import Primitives
import Replica
import StoreMember

/// Flags of `martlet store` that say how it is run: history, members, limits of connections.
struct StoreOperationFlags: ParsableArguments {
  @Option(help: "Whether --auto-compaction-retention is a time ('periodic') or a number of revisions ('revision').")
  var autoCompactionMode = "periodic"

  @Option(
    help: """
      How much history automatic compaction keeps: a time such as 1h (a plain number means hours), or a number of \
      revisions. 0 disables automatic compaction.
      """)
  var autoCompactionRetention = "0"

  @Option(help: "Refuse membership changes that would endanger the quorum.")
  var strictReconfigCheck = true

  @Option(help: "Maximum learners in the cluster.")
  var maxLearners = 1

  @Option(help: "Maximum concurrent streams on each client connection.")
  var maxConcurrentStreams: UInt32 = 20_000

  @Option(help: "Minimum interval between a client's pings; clients that ping more often are disconnected.")
  var grpcKeepaliveMinTime = "5s"

  @Option(help: "Idle time after which a client is pinged (0: never; etcd's is 2h).")
  var grpcKeepaliveInterval = "60s"

  @Option(help: "How long a client may take to answer a ping before its connection is closed.")
  var grpcKeepaliveTimeout = "20s"

  @Option(help: "If this member is a learner, ask to be promoted as soon as it has caught up.")
  var autoPromote = false

  @Option(help: "How long a restarted member waits for a leader before serving its local state.")
  var waitClusterReadyTimeout = "5s"

  @Option(help: "How often members compare hashes of their data to detect corruption (0: never).")
  var corruptCheckTime = "5s"

  @Option(help: "Repair damaged files automatically, from the member's own state or from the other members.")
  var autoRepair: Bool = true

  @Option(
    help: ArgumentHelp(
      "If a crash left this member's last disk write incomplete, how long it waits for absent voting members "
        + "before it goes on without them (0: until they return)."))
  var tornWriteTimeout: String = "20s"

  @Option(
    help: ArgumentHelp(
      "Amount to increase the revision by if this start begins a new history, as after a salvage or with "
        + "--force-new-cluster (default: beyond every revision that clients may have seen; 0: keep the revisions)."))
  var bumpRevision: UInt64?

  /// `martlet up` gives this. See `ReplicaSettings.longLeaseCheckpointInterval`.
  @Option(help: .hidden)
  var longLeaseCheckpointInterval: String = "0s"

  @Option(
    help: ArgumentHelp(
      "How long you can still go back to the previous release after the last member was upgraded (0: the "
        + "upgrade is final at once)."))
  var upgradeHold: String = "72h"

  @Option(help: "Minimum pause between two background checks of the WAL and the newest snapshot (0: never check).")
  var scrubInterval: String = "1m"

  @Option(help: "Serve the JSON gateway under /v3.")
  var enableGrpcGateway = true

  @Option(
    help: "URLs for HTTP clients only (gateway, health, metrics); the client URLs then serve gRPC only."
  )
  var listenClientHttpUrls: String?

  @Option(help: "Interval between progress notifications to idle watchers that request them.")
  var watchProgressNotifyInterval = "10m"

  @Option(help: "URLs for /metrics and the health checks only, separated by commas.")
  var listenMetricsUrls: String?

  @Option(help: "Level of detail of the metrics: basic, or extensive to add request latency histograms.")
  var metrics = "basic"

  @Option(help: "Where the log goes: stderr, stdout or files, separated by commas.")
  var logOutputs = "default"

  /// `LogFormat.choose` reads it.
  @Option(help: "Log format: console for text, or json for one object per line with etcd's field names.")
  var logFormat: String = "console"

  @Option(help: "Log a warning when applying writes or answering reads takes longer than this.")
  var warningApplyDuration: String = "100ms"

  @Option(help: "Rotate the log file by size.")
  var enableLogRotation = false

  @Option(help: "Log rotation settings: maxsize (MB), maxage (days), maxbackups, localtime, compress.")
  var logRotationConfigJson = ""

  @Option(help: "Never wait for the disk. A crash of the machine loses data: for tests only.")
  var unsafeNoFsync = false

  /// For `StoreFlags`: flags of etcd's that were given and have no effect here, each with the reason.
  @Option(help: .hidden)
  var withoutEffect: [String] = []
}

extension StoreOperation {
  init(_ flags: StoreOperationFlags, replica: inout ReplicaSettings) throws {
    self.init()
    replica.autoCompaction = try StoreOperation.compaction(flags)
    replica.checksReconfiguration = flags.strictReconfigCheck
    guard (1...64).contains(flags.maxLearners) else {
      throw UsageFailure("--max-learners must be 1 to 64")
    }
    replica.maximumLearners = flags.maxLearners
    guard flags.maxConcurrentStreams > 0 else {
      throw UsageFailure("--max-concurrent-streams must be at least 1")
    }
    // etcd's default is effectively unlimited. Values above about a million are capped.
    maximumStreams = Int(min(flags.maxConcurrentStreams, 1 << 20))
    func duration(_ flag: String, _ text: String, atLeast least: Duration) throws -> Duration {
      guard let value = GoDuration.parse(text) else {
        throw UsageFailure("--\(flag) must be a duration with a unit, such as 20s or 5m, not '\(text)'")
      }
      guard value >= least else { throw UsageFailure("--\(flag) must be at least \(least), not '\(text)'") }
      return value
    }
    let progress = try duration(
      "watch-progress-notify-interval", flags.watchProgressNotifyInterval, atLeast: .zero)
    // As with etcd zero is the default, and no interval is shorter than this.
    watchProgressInterval = progress == .zero ? .seconds(600) : max(progress, .milliseconds(100))
    minimumPingInterval = try duration(
      "grpc-keepalive-min-time", flags.grpcKeepaliveMinTime, atLeast: .zero)
    let silence = try duration(
      "grpc-keepalive-interval", flags.grpcKeepaliveInterval, atLeast: .zero)
    keepAliveInterval = silence == .zero ? nil : max(silence, .seconds(1))
    keepAliveTimeout = try duration(
      "grpc-keepalive-timeout", flags.grpcKeepaliveTimeout, atLeast: .milliseconds(1))
    replica.clusterReadyTimeout = try duration(
      "wait-cluster-ready-timeout", flags.waitClusterReadyTimeout, atLeast: .zero)
    let check = try duration("corrupt-check-time", flags.corruptCheckTime, atLeast: .zero)
    replica.stateCheckInterval = check == .zero ? nil : max(check, .milliseconds(100))
    guard flags.bumpRevision ?? 0 <= 1 << 61 else { throw UsageFailure("--bump-revision must be at most 2^61") }
    revisionBump = flags.bumpRevision.map { Int64($0) }
    replica.repairsItself = flags.autoRepair
    replica.longLeaseCheckpointInterval = try duration(
      "long-lease-checkpoint-interval", flags.longLeaseCheckpointInterval, atLeast: .zero)
    let tornWrite: Duration = try duration("torn-write-timeout", flags.tornWriteTimeout, atLeast: .zero)
    replica.tornWriteTimeout = tornWrite == .zero ? nil : tornWrite
    replica.upgradeHold = try UpgradeStatus.hold(flags.upgradeHold)
    let scrub: Duration = try duration("scrub-interval", flags.scrubInterval, atLeast: .zero)
    replica.scrubInterval = scrub == .zero ? nil : scrub
    servesGateway = flags.enableGrpcGateway
    listenMetrics = try (flags.listenMetricsUrls ?? "").split(separator: ",")
      .map { try Endpoint(String($0), flag: "--listen-metrics-urls", takesAnyPort: true) }
    listenHTTP = try (flags.listenClientHttpUrls ?? "").split(separator: ",")
      .map { try Endpoint(String($0), flag: "--listen-client-http-urls", takesAnyPort: true) }
    var notices = flags.withoutEffect
    if watchProgressInterval != progress {
      let given = "--watch-progress-notify-interval=\(flags.watchProgressNotifyInterval)"
      notices.append("\(given): using \(watchProgressInterval)")
    }
    // Released builds accepted any value for these two flags, so a bad value only causes a notice.
    if !["json", "console"].contains(flags.logFormat) {
      notices.append("--log-format=\(flags.logFormat): expected json or console")
    }
    let slow = GoDuration.parse(flags.warningApplyDuration)
    if slow == nil { notices.append("--warning-apply-duration=\(flags.warningApplyDuration): not a duration") }
    replica.slowRequestDuration = slow.flatMap { $0 == .zero ? nil : $0 } ?? ReplicaSettings().slowRequestDuration
    leftOut = StoreOperation.summary(of: notices)
    isSynced = !flags.unsafeNoFsync
    replica.asksForPromotion = flags.autoPromote
    guard ["basic", "extensive"].contains(flags.metrics) else {
      throw UsageFailure("--metrics must be basic or extensive, not '\(flags.metrics)'")
    }
    timesCalls = flags.metrics == "extensive"
  }

  /// Merges notices with the same reason: `a: reason` and `b: reason` become `a, b: reason`.
  private static func summary(of notices: [String]) -> String {
    var groups: [(reason: Substring, names: [Substring])] = []
    for notice in notices {
      let end = notice.range(of: ": ")?.lowerBound ?? notice.endIndex
      let (name, reason) = (notice[..<end], notice[end...])
      if let known = groups.firstIndex(where: { $0.reason == reason }) {
        if !groups[known].names.contains(name) { groups[known].names.append(name) }
      } else {
        groups.append((reason, [name]))
      }
    }
    return groups.map { $0.names.joined(separator: ", ") + $0.reason }.joined(separator: "; ")
  }

  private static func compaction(_ flags: StoreOperationFlags) throws -> AutoCompactionSetting? {
    let text = flags.autoCompactionRetention
    switch flags.autoCompactionMode {
    case "revision":
      guard let count = Int64(text), count >= 0 else {
        throw UsageFailure(
          "--auto-compaction-retention must be a number of revisions, not '\(text)'")
      }
      return count == 0 ? nil : .revisions(count)
    case "periodic":
      if let hours = Int64(text), (0...87_600).contains(hours) {
        return hours == 0 ? nil : .period(.seconds(hours * 3_600))
      }
      guard let period = GoDuration.parse(text), period >= .zero else {
        throw UsageFailure(
          "--auto-compaction-retention must be a duration such as 1h, not '\(text)'")
      }
      return period == .zero ? nil : .period(max(period, .seconds(1)))
    default:
      throw UsageFailure(
        "--auto-compaction-mode must be 'periodic' or 'revision', not "
          + "'\(flags.autoCompactionMode)'")
    }
  }
}
