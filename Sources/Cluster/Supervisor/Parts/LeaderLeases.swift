import Glibc
import KubeAPI
import KubeClient
import Linux

/// The Leases in `kube-system` by which one scheduler and one controller manager lead.
enum LeaderLeases {
  static let names: [String] = ["kube-scheduler", "kube-controller-manager"]

  /// Frees the leases of processes that ran on this machine and are gone, so that their successors needn't wait 15 s.
  /// Only for a cluster of one control-plane machine: two machines may have the same host name.
  static func releaseThoseOfTheDead(_ api: APIClient) async {
    for name in names {
      guard var lease = try? await api.get(.leases, namespace: "kube-system", name: name) else { continue }
      // See `ComponentOptions.identity`.
      let words = (lease["spec"]["holderIdentity"].string ?? "").split(separator: "_", omittingEmptySubsequences: false)
      let host = words.dropLast(2).joined(separator: "_")
      guard words.count >= 3, host.lowercased() == Machine.hostname.lowercased(),
        let pid = pid_t(words[words.count - 2]), pid > 0, kill(pid, 0) != 0, errno == ESRCH
      else { continue }
      lease["spec"].set("holderIdentity", to: "")
      _ = try? await api.update(.leases, lease)
    }
  }
}
