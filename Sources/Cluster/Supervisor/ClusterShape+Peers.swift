import ClusterPlan
import HTTP1Client
import KubeClient
import Machines

/// What this machine needs of the other machines.
extension ClusterShape {
  /// Why a start waits for other machines; nil where they answer.
  func absentMachines() async -> String? {
    let members = (state.store?.peers ?? []).compactMap { Kubeconfig.Server(url: $0) }
    let needed = isWorker ? serverFile.servers : members.map { Kubeconfig.Server(host: $0.host, port: $0.port + 1) }
    var silent: [String] = []
    for server in needed where await !HTTPProbe.isListening(host: server.host, port: server.port) {
      silent.append("\(server)")
    }
    // A worker needs one API server, a member a majority that includes itself.
    guard !silent.isEmpty, isWorker ? silent.count == needed.count : silent.count * 2 > needed.count else { return nil }
    return "no answer from \(silent.joined(separator: ", ")): a majority of control-plane machines must be up, "
      + "and their firewalls must admit this machine"
  }
}
