import ClusterPlan
import KubeAPI
import KubeClient
import Logging
import Machines
import SnapshotStorage

/// Records the outcome of each scheduled backup as an Event on the machine's Node.
public struct BackupEvents: Sendable {
  private let node: Value
  /// Nil without a kubeconfig. Backups go on all the same.
  private var recorder: EventRecorder?

  public init(of saver: SnapshotSaver, log: Logger) {
    let name: String = (try? MachineState(directory: saver.dataDirectory))?.firstNode?.name ?? saver.machine
    node = NodeView.eventSubject(name)
    do {
      let client: APIClient = try APIClient(
        Kubeconfig(path: saver.dataDirectory + "/kubeconfig"), userAgent: "martlet-backup")
      recorder = EventRecorder(client: client, component: "martlet-backup", host: name, log: log)
    } catch {
      log.warning("cannot record events: {error}", metadata: ["error": "\(error)"])
    }
  }

  public func record(_ event: ScheduledSnapshots.Event, _ message: String) {
    recorder?.record(node, event == .completed ? .normal : .warning, reason: event.rawValue, message: message)
  }
}
