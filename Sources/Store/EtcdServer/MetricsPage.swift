import HTTP2
import MVCC
import Primitives
import Replica

/// The metrics in Prometheus' text form, under the names that etcd's dashboards know.
enum MetricsPage {
  private typealias Page = PrometheusPage

  static func render(_ sums: LoopMetrics, _ front: any ReplicaFront) -> String {
    var page = Page()
    let status = front.status
    let view = front.view
    let counters = status.counters

    page.gauge(
      "etcd_server_has_leader", "Whether a leader is known.", status.leader == nil ? 0 : 1)
    page.gauge(
      "etcd_server_is_leader", "Whether this member leads.", status.role == .leader ? 1 : 0)
    page.gauge(
      "etcd_server_is_learner", "Whether this member is a learner.",
      status.restrictions.contains(.learner) ? 1 : 0
    )
    page.counter(
      "etcd_server_leader_changes_seen_total", "Changes of leader seen.", counters.leaderChanges)
    page.gauge(
      "etcd_server_proposals_committed_total", "The last index committed.",
      status.commitIndex.rawValue)
    page.gauge(
      "etcd_server_proposals_applied_total", "The last index applied.",
      status.appliedIndex.rawValue)
    page.gauge(
      "etcd_server_proposals_pending", "Proposals not yet answered.", counters.proposalsPending)
    page.counter(
      "etcd_server_proposals_failed_total", "Proposals that failed.", counters.proposalsFailed)
    page.counter(
      "etcd_server_read_indexes_failed_total", "Linearizable reads that failed.",
      counters.readsFailed)
    page.labelled(
      "etcd_server_version", "gauge", "The version that this server reports.",
      [("server_version=\"\(EtcdServerSettings.reportedVersion)\"", 1)])
    page.labelled(
      "etcd_cluster_version", "gauge", "The version the cluster agreed on.",
      [("cluster_version=\"\(EtcdServerSettings.reportedClusterVersion.dropLast(2))\"", 1)])
    page.gauge(
      "martlet_disk_full", "Whether writes are refused because the disk is full.",
      status.isDiskFull ? 1 : 0)
    page.gauge(
      "martlet_repairing", "Whether the member is getting lost data back.",
      status.isRepairing || status.hasDoubtfulTail ? 1 : 0)
    page.gauge(
      "martlet_batching", "Whether requests may wait for each other to save CPU time.",
      front.batchWait == .zero ? 0 : 1)
    page.counter("martlet_scrubs_total", "Completed scrubs of the log and the snapshot.", status.counters.scrubs)
    page.counter(
      "martlet_damaged_files_total", "Times that the running member found a damaged file.", status.counters.damagedFiles
    )
    page.gauge(
      "martlet_cluster_feature_level", "The feature level that the members agreed on.",
      UInt64(status.featureLevel.rawValue))
    page.labelled(
      "martlet_member_release", "gauge", "The release that each member reports.",
      status.releases.map {
        ("member=\"\($0.member)\",release=\"\(PrometheusPage.escaped($0.release))\"", 1)
      })
    page.labelled(
      "etcd_server_id", "gauge", "This member's id.",
      [("server_id=\"\(front.identity.member)\"", 1)])

    page.gauge(
      "etcd_server_snapshot_apply_in_progress_total", "Whether a snapshot from the leader is being loaded.",
      status.isLoadingSnapshot ? 1 : 0)

    for name in ["etcd_mvcc_db_total_size_in_bytes", "etcd_debugging_mvcc_db_total_size_in_bytes"] {
      page.gauge(name, "Size of the data in bytes.", status.databaseBytes)
    }
    page.gauge(
      "etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of data in use.", status.databaseBytes)
    page.gauge(
      "etcd_server_quota_backend_bytes", "Storage quota in bytes; -1 for no limit.",
      status.quotaBytes.map(Int64.init(clamping:)) ?? -1)
    if let memory = status.memory { page.add(memory) }
    page.gauge(
      "martlet_client_buffer_bytes", "Memory of unread responses and unfinished requests.", sums.clientBufferBytes)
    page.labelled(
      "etcd_debugging_server_alarms", "gauge", "The alarms that are raised.",
      status.alarms.map { ("alarm_type=\"\($0.kind.name)\",server_id=\"\($0.member)\"", 1) })
    page.gauge(
      "etcd_debugging_mvcc_keys_total", "Keys in the store.", UInt64(clamping: view.keyCount))
    page.gauge(
      "etcd_debugging_mvcc_current_revision", "The store's revision.",
      UInt64(clamping: view.revision.rawValue))
    page.gauge(
      "etcd_debugging_mvcc_compact_revision", "The revision compacted to.",
      UInt64(clamping: view.compactRevision.rawValue))
    page.gauge(
      "etcd_debugging_auth_revision", "The revision of users and roles.",
      UInt64(clamping: view.auth.revision))
    page.gauge(
      "etcd_debugging_mvcc_watch_stream_total", "Watch streams.",
      UInt64(clamping: sums.watchStreams))
    page.gauge(
      "etcd_debugging_mvcc_watcher_total", "Watchers.", UInt64(clamping: sums.watchers))
    page.gauge(
      "etcd_debugging_mvcc_slow_watcher_total", "Watchers that are behind the current revision.",
      UInt64(clamping: sums.slowWatchers))
    page.counter("etcd_debugging_mvcc_events_total", "Events sent to watchers.", sums.watchEvents)
    page.gauge(
      "etcd_debugging_mvcc_pending_events_total",
      "Always zero: events wait in the store, until a slow watcher reads them.", 0)
    page.gauge(
      "etcd_disk_wal_write_bytes_total", "Bytes written to the log.", counters.logBytes)
    let timings = front.timings
    for name in ["etcd_disk_wal_fsync_duration_seconds", "etcd_disk_wal_write_duration_seconds"] {
      page.histogram(name, "Latency of WAL writes, including sync.", [("", timings.logSync)])
    }
    page.histogram(
      "etcd_disk_backend_commit_duration_seconds",
      "Latency of applying and publishing committed entries (etcd's backend commit).",
      [("", timings.commit)])
    addPeers(front, to: &page)
    page.counter(
      "martlet_log_writes_total", "WAL writes; each includes one sync.", counters.logWrites)
    page.counter("martlet_snapshots_taken_total", "Snapshots taken.", counters.snapshotsTaken)
    page.counter(
      "martlet_snapshots_installed_total", "Snapshots from leaders that replaced this member's state.",
      counters.snapshotsInstalled)
    page.counter(
      "etcd_debugging_lease_ttl_expired_total", "Leases expired.", counters.leasesExpired)
    page.counter(
      "etcd_debugging_server_lease_expired_total", "Leases expired.", counters.leasesExpired)
    page.counter(
      "etcd_debugging_lease_granted_total", "Leases granted.", counters.leasesGranted)
    page.counter(
      "etcd_debugging_lease_revoked_total", "Leases revoked or expired.", counters.leasesRevoked)
    page.counter("etcd_debugging_lease_renewed_total", "Lease renewals answered.", sums.renewals)
    page.histogram(
      "etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds.", bounds: LeaseTimes.bounds,
      [("", counters.leaseTimes.counts, counters.leaseTimes.sum)])
    let ranges = sums.succeeded(.range) &+ sums.succeeded(.rangeStream)
    for name in ["etcd_mvcc_range_total", "etcd_debugging_mvcc_range_total"] {
      page.counter(name, "Range requests, excluding those in transactions.", ranges)
    }
    for prefix in ["etcd_mvcc", "etcd_debugging_mvcc"] {
      page.counter("\(prefix)_put_total", "Puts applied.", counters.operations.puts)
      page.counter("\(prefix)_delete_total", "Deletions applied.", counters.operations.deletions)
      page.counter(
        "\(prefix)_txn_total", "Transactions applied with multiple changes.", counters.operations.transactions)
    }
    page.gauge(
      "etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of the keys and values put.", counters.operations.putBytes)
    page.counter(
      "etcd_server_learner_promote_successes", "Learners promoted while this member led.",
      counters.learnersPromoted)
    page.counter("etcd_server_health_success", "Health checks that succeeded.", sums.healthyAnswers)
    page.counter("etcd_server_health_failures", "Health checks that failed.", sums.unhealthyAnswers)
    sums.healthChecks.addMetrics(to: &page)
    page.counter(
      "etcd_server_slow_apply_total", "Commits that took longer than 100 ms to apply.",
      timings.commit.slow)
    page.counter(
      "martlet_read_rounds_total", "Leadership confirmations for linearizable reads.", counters.readRounds
    )

    page.counter(
      "etcd_network_client_grpc_received_bytes_total", "Request bytes.", sums.receivedBytes)
    page.counter("etcd_network_client_grpc_sent_bytes_total", "Response bytes.", sums.sentBytes)
    page.gauge(
      "martlet_client_connections", "gRPC connections.", UInt64(clamping: sums.connections))
    addCalls(sums, to: &page)
    sums.requestTimes.addMetrics(to: &page)
    addOldStore(to: &page)
    page.addProcess()
    return page.text
  }

  /// As in etcd, members are named by their ids.
  private static func addPeers(_ front: any ReplicaFront, to page: inout Page) {
    let traffic = front.traffic
    func values(
      _ label: String, _ value: (PeerTraffic) -> UInt64
    ) -> [(labels: String, value: UInt64)] {
      traffic.map { ("\(label)=\"\($0.peer)\"", value($0)) }
    }
    page.labelled(
      "etcd_network_peer_sent_bytes_total", "counter", "Bytes sent to members.",
      values("To", \.sentBytes))
    page.labelled(
      "etcd_network_peer_received_bytes_total", "counter", "Bytes received from members.",
      values("From", \.receivedBytes))
    page.labelled(
      "etcd_network_peer_sent_failures_total", "counter", "Messages that could not be sent.",
      values("To", \.sendFailures))
    func pair(_ peer: NodeID) -> String { "Local=\"\(front.identity.member)\",Remote=\"\(peer)\"" }
    page.labelled(
      "etcd_network_active_peers", "gauge", "Members that this one is connected to.",
      traffic.map { (pair($0.peer), $0.isConnected ? 1 : 0) })
    page.labelled(
      "etcd_network_disconnected_peers_total", "counter", "Connections to members that have ended.",
      traffic.map { (pair($0.peer), $0.disconnections) })
    page.labelled(
      "etcd_network_known_peers", "gauge", "Known members, including this one.",
      front.status.members.map { (pair($0.id), 1) })
    page.histogram(
      "etcd_network_peer_round_trip_time_seconds",
      "Round-trip time to members, measured by the kernel.",
      traffic.map { ("To=\"\($0.peer)\"", $0.roundTrip) })
  }

  /// The store of etcd's second API, which isn't here. Monitoring templates fail without its metrics.
  private static func addOldStore(to page: inout Page) {
    let help = "Always zero: there is no store of the v2 API."
    page.counter("etcd_debugging_store_expires_total", help, 0)
    page.counter("etcd_debugging_store_watch_requests_total", help, 0)
    page.gauge("etcd_debugging_store_watchers", help, 0)
    page.labelled("etcd_debugging_store_reads_total", "counter", help, [("action=\"getRecursive\"", 0)])
    page.labelled(
      "etcd_debugging_store_writes_total", "counter", help, [("action=\"create\"", 0), ("action=\"set\"", 0)])
  }
}
