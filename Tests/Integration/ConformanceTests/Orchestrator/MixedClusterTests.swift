import Foundation
import TestKit
import Testing

/// Martlet's parts among Kubernetes' own, on machines that are made of namespaces.
@Suite(.serialized, .needs("machines", "kubernetes"))
struct MixedClusterTests {
  @Test("a real kubelet joins by kubeadm and runs pods", .needs("containerd"))
  func realNode() throws { try run("real-node") }

  @Test("our node, proxy and name server work under a real control plane, and are never refused")
  func realControlPlane() throws { try run("real-control-plane") }

  @Test("a real kubelet runs kubeadm's static pod with the store's image", .needs("containerd"))
  func staticPod() throws { try run("static-pod") }

  private func run(_ scenario: String) throws {
    let programs = URL(fileURLWithPath: try #require(Peers.kubernetes("kubeadm")).path).deletingLastPathComponent()
    let arguments = [
      "-B", Peers.repository + "/Tests/EndToEnd/Machines/mixed_clusters.py", scenario, try #require(Peers.martlet).path,
      programs.path, Peers.repository + "/.build/images/busybox",
    ]
    let outcome = try Program(path: "/usr/bin/python3").run(arguments, seconds: 600)
    #expect(outcome.status == 0, "\(outcome.output)\(outcome.errors)")
  }
}
