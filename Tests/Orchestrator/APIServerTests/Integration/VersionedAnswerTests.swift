import KubeAPI
import KubeClient
import TestKit
import Testing

@Suite("Responses that came with Kubernetes 1.37", .timeLimit(.minutes(2)), .needs("curl"))
struct VersionedAnswerTests {
  @Test(arguments: [KubernetesVersion.v136, .v137])
  func `a watch with initial events is compressed, and the metrics have a stable version`(version: KubernetesVersion)
    async throws
  {
    try await ServerFixture.with(version: version) { server, admin in
      // The first object fills a compressed piece, and the bookmark comes in an uncompressed one.
      let text: Value = Value(String(repeating: "sesame ", count: 10_000))
      try await admin.create(.configMaps, namespace: "default", ["metadata": ["name": "a"], "data": ["text": text]])
      let watch: RawAnswer = try await server.ask(
        "/api/v1/namespaces/default/configmaps?watch=true&sendInitialEvents=true&allowWatchBookmarks=true"
          + "&resourceVersionMatch=NotOlderThan&timeoutSeconds=1", "--compressed")
      #expect((watch.field("content-encoding") == "gzip") == (version == .v137))
      let events: [Value] = try watch.body.split(separator: 0x0A).map { try Value(json: Array($0)) }
      #expect(events.first?["object"]["data"]["text"] == text)
      #expect(events.last?["type"] == "BOOKMARK")

      let group: Value = try await admin.get("/apis/metrics.k8s.io")
      let served: [String] = group["versions"].elements.compactMap { $0["version"].string }
      #expect(served == (version == .v137 ? ["v1", "v1beta1"] : ["v1beta1"]))
      #expect(try await server.ask("/apis/metrics.k8s.io/v1/pods").status == (version == .v137 ? 200 : 404))
    }
  }
}
