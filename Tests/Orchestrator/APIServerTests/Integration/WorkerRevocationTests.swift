import ClusterSettings
import Crypto
import Foundation
import KubeAPI
import KubeClient
import Machines
import PKI
import TestKit
import Testing

@testable import RequestHandlers

@Suite("The certificates of a worker that is removed or leaves", .timeLimit(.minutes(2)), .needs("curl"))
struct WorkerRevocationTests {
  private struct Cluster {
    let directory: String

    func client(_ file: String = "kubeconfig", as agent: String = "test") throws -> APIClient {
      try APIClient(Kubeconfig(path: "\(directory)/\(file)"), userAgent: agent)
    }

    /// A client with a new key, whose certificate is signed so many seconds from now.
    func worker(_ name: String, signedIn seconds: TimeInterval = 0, as agent: String = "test") throws -> APIClient {
      func text(_ name: String) throws -> String {
        try String(contentsOfFile: "\(directory)/pki/\(name)", encoding: .utf8)
      }
      let issued = try CertificateAuthority(certificatePEM: text("ca.crt"), keyPEM: text("ca.key")).issue(
        .init(commonName: "system:node:" + name, organizations: ["system:nodes"], isClient: true),
        now: Date() + seconds,
        validity: 3_600)
      var kubeconfig = try Kubeconfig(path: directory + "/kubeconfig")
      kubeconfig.certificatePEM = Array(try CertificateText.pem(issued.certificate).utf8)
      kubeconfig.keyPEM = Array(issued.key.pemRepresentation.utf8)
      return try APIClient(kubeconfig, userAgent: agent)
    }
  }

  private func withCluster(_ body: (Cluster) async throws -> Void) async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    var failure: (any Error)?
    do { try await body(Cluster(directory: server.directory.path)) } catch { failure = error }
    await server.stop()
    if let failure { throw failure }
  }

  private func isRefused(_ client: APIClient) async throws -> Bool {
    do { _ = try await client.list(.services) } catch let error where error.isWorkerRemoval { return true }
    return false
  }

  @Test func `a removal ends every certificate of the name and its watches, and no others`() async throws {
    try await withCluster { cluster in
      let (admin, first, renewed) = try (cluster.client(), cluster.worker("w", signedIn: -600), cluster.worker("w"))
      let node: Value = ["metadata": ["name": "w"]]
      try await first.create(.nodes, node)
      try await admin.delete(.nodes, name: "w")
      #expect(try await !isRefused(first), "kubectl deletes only the Node")

      try await first.create(.nodes, node)
      let revision = try await first.list(.services)["metadata"]["resourceVersion"].string ?? ""
      let watch = try await first.watch(.services, resourceVersion: revision, timeoutSeconds: 100)
      try await cluster.client(as: RevokedWorkers.userAgent).delete(.nodes, name: "w")
      let service: Value = ["metadata": ["name": "later"], "spec": ["ports": [["port": 80]]]]
      try await admin.create(.services, namespace: "default", service)
      for try await event in watch {
        guard case .added(let object) = event, AnyObjectView(object).name == "later" else { continue }
        Issue.record("the removed worker's watch has shown a later change")
        break
      }
      #expect(try await isRefused(first))
      #expect(try await isRefused(renewed))
      #expect(try await !isRefused(cluster.worker("other")))
      #expect(try await !isRefused(cluster.worker("w", signedIn: 120)), "the name stays usable")
    }
  }

  @Test func `a worker that leaves ends its own certificate, also without a Node`() async throws {
    try await withCluster { cluster in
      let leaving = try cluster.worker("w", as: "martlet-leave")
      await #expect(throws: StatusError.self) { try await leaving.delete(.nodes, name: "other") }
      #expect(try await !isRefused(cluster.worker("other")))
      await #expect(throws: StatusError.self) { try await leaving.delete(.nodes, name: "w") }
      #expect(try await isRefused(leaving))
    }
  }

  @Test func `a control-plane machine can take a removed worker's name at once`() async throws {
    try await withCluster { cluster in
      try await cluster.client().create(.nodes, ["metadata": ["name": "node-1"]])
      try await cluster.client(as: RevokedWorkers.userAgent).delete(.nodes, name: "node-1")
      #expect(try await isRefused(cluster.worker("node-1")))
      #expect(try await !isRefused(cluster.client("node-node-1.kubeconfig")))
    }
  }
}
