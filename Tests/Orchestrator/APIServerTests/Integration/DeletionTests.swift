import HTTPServer
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import TestKit
import Testing

@testable import RequestHandlers

/// What a DELETE asks for, and what becomes of dependents when it says nothing of them.
@Suite("Deletion", .needs("curl")) struct DeletionTests {
  private func options(_ body: Value) throws -> DeleteOptions {
    try DeleteOptions(
      HTTPRequest(
        method: "DELETE", target: try #require(RequestTarget("/api/v1/namespaces/ns/pods/p")),
        fields: ["Content-Type": "application/json"], body: body.json,
        connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: nil)))
  }

  private func resource(_ group: String, _ plural: String) throws -> ResourceDefinition {
    try #require(Scheme.builtIn.resource(GroupVersion(group: group, version: "v1"), plural))
  }

  @Test("is a trial where the body says so")
  func dryRun() throws {
    #expect(try options(["dryRun": ["All"]]).isDryRun)
    #expect(try !options(["gracePeriodSeconds": 5]).isDryRun)
    #expect(try !options(["dryRun": []]).isDryRun)
  }

  @Test(
    "isn't done where the body says something that can't be meant",
    arguments: [(["dryRun": ["all"]], 422), (["dryRun": "All"], 400), (["propagationPolicy": 1], 400)]
      as [(Value, Int)])
  func refusals(body: Value, code: Int) throws {
    do {
      _ = try options(body)
      Issue.record("it was taken")
    } catch let error as StatusError {
      #expect(error.code == code)
    }
  }

  @Test("leaves the pods of jobs and replication controllers, and says so of jobs")
  func defaults() throws {
    for (group, plural, isOrphaning, warns) in [
      ("batch", "jobs", true, true), ("", "replicationcontrollers", true, false),
      ("apps", "replicasets", false, false), ("batch", "cronjobs", false, false),
    ] {
      let resource = try resource(group, plural)
      #expect(
        DeleteOptions.defaultPropagation(of: resource, finalizers: ["a/b"]) == (isOrphaning ? .orphan : nil))
      // A deletion that is under way goes on as it began.
      #expect(DeleteOptions.defaultPropagation(of: resource, finalizers: ["foregroundDeletion"]) == nil)
      #expect(DeleteOptions().warnings(for: resource).isEmpty != warns)
      #expect(try options(["propagationPolicy": "Background"]).warnings(for: resource).isEmpty)
    }
  }

  @Test("keeps a job until its pods are orphans, unless they are to go", .timeLimit(.minutes(1)))
  func jobs() async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    let result: Result<Void, any Error>
    do {
      let client = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      for name in ["kept", "gone"] {
        let template: Value = [
          "spec": ["restartPolicy": "Never", "containers": [["name": "main", "image": "busybox"]]]
        ]
        try await client.create(
          .jobs, namespace: "default", ["metadata": ["name": Value(name)], "spec": ["template": template]])
      }
      let kept = try await client.delete(.jobs, namespace: "default", name: "kept")
      #expect(kept["metadata"]["finalizers"] == ["orphan"])
      let gone = try await client.delete(.jobs, namespace: "default", name: "gone", propagation: "Background")
      #expect(gone["status"] == "Success")
      result = .success(())
    } catch { result = .failure(error) }
    await server.stop()
    try result.get()
  }
}
