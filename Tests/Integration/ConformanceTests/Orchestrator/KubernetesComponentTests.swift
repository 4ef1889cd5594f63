import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// Martlet's control plane mixed with Kubernetes' own, each part with the flags and files that kubeadm makes for it.
@Suite(.needs("cluster", "etcd", "kubernetes", "python-clients"))
struct KubernetesComponentTests {
  @Test(
    "kube-scheduler, kube-controller-manager and kube-proxy work on our API server, and are refused nothing",
    .needs("iptables"))
  func theirParts() throws { try run("their_parts") }

  @Test("our scheduler and controllers work on kube-apiserver with its roles, which are ours")
  func ourParts() throws { try run("our_parts") }

  private func run(_ name: String) throws {
    let script = Peers.repository + "/Tests/EndToEnd/Orchestrator/components.py"
    let programs = [try #require(Peers.martlet).path, try #require(Peers.kubernetes("kubeadm")).path]
    // With its own process ids, nothing outlives the script.
    let outcome = try Program(path: "/usr/bin/unshare").run(
      ["--net", "--pid", "--mount-proc", "--kill-child", try #require(Peers.python).path, script] + programs + [name],
      environment: ["PYTHONDONTWRITEBYTECODE": "1"], seconds: 900)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
