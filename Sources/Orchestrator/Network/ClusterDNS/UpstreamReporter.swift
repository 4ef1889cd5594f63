import ClusterHealth
import KubeAPI
import KubeClient

/// Reports as events of the Node that the name servers outside the cluster don't answer, which `martlet status` shows.
///
/// Only a pod's unanswered query starts the probes. So a cluster that needs no outside names sends nothing, and is healthy
/// without those servers.
struct UpstreamReporter {
  private enum Limits {
    static let probeInterval: Duration = .seconds(2)
    /// A lost datagram or a server's restart is no outage.
    static let failedProbes: Int = 3
  }

  let forwarder: Forwarder
  let node: String
  let events: EventRecorder

  /// Runs until the task is cancelled.
  func run() async {
    let subject: Value = NodeView.eventSubject(node)
    for await name in forwarder.unanswered.stream {
      var (failures, reported): (Int, ContinuousClock.Instant?) = (0, nil)
      while case let silent = await forwarder.silentServers(for: name), !silent.isEmpty {
        failures += 1
        if failures >= Limits.failedProbes, reported.map({ .now - $0 >= UpstreamOutage.repetition }) ?? true {
          let message: String = "Pods on \(node) get no answer from the name servers \(silent.joined(separator: ", "))"
          events.record(subject, .warning, reason: UpstreamOutage.began, message: message)
          reported = .now
        }
        do { try await Task.sleep(for: Limits.probeInterval) } catch { return }
      }
      guard reported != nil else { continue }
      events.record(subject, .normal, reason: UpstreamOutage.ended, message: "The name servers answer again")
    }
  }
}
