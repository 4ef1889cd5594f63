import KubeAPI
import KubeClient
import Synchronization
import TestKit
import Testing

/// Somebody keeps as many namespaces from going as are emptied at a time.
@Suite("A new namespace", .timeLimit(.minutes(2)), .needs("curl"))
struct NewNamespaceTests {
  @Test("has its service account while others are being emptied")
  func account() async throws {
    let isHeld = Mutex(true)
    let webhook = try await WebhookFixture { _ in
      while isHeld.withLock({ $0 }) { try? await Task.sleep(for: .milliseconds(10)) }
      return ["allowed": true]
    }
    let cluster = try await HollowCluster(nodes: 1)
    let result: Result<Void, any Error>
    do {
      try await check(cluster.client(), webhook)
      result = .success(())
    } catch { result = .failure(error) }
    isHeld.withLock { $0 = false }
    await cluster.stop()
    await webhook.stop()
    try result.get()
  }

  private func check(_ client: APIClient, _ webhook: WebhookFixture) async throws {
    let deletions: Value = [
      ["operations": ["DELETE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]]
    ]
    try await client.create(
      .validatingWebhooks,
      [
        "metadata": ["name": "slow"],
        "webhooks": [webhook.entry(about: [], ["rules": deletions, "timeoutSeconds": 30])],
      ])
    let old = ["old-1", "old-2"]
    for name in old {
      try await client.create(.namespaces, ["metadata": ["name": Value(name)]])
      try await client.create(.configMaps, namespace: name, ["metadata": ["name": "kept"]])
      try await client.delete(.namespaces, name: name)
    }
    while webhook.requests.count < old.count { try await Task.sleep(for: .milliseconds(10)) }
    try await client.create(.namespaces, ["metadata": ["name": "new"]])
    while try await client.list(.serviceAccounts, namespace: "new")["items"].isEmpty {
      try await Task.sleep(for: .milliseconds(10))
    }
    // They are where they were: nobody has given up on what they hold, which would be told here.
    for name in old {
      #expect(try await client.get(.namespaces, name: name)["status"]["conditions"].isNull)
    }
  }
}
