import KubeAPI
import KubeClient
import TestKit
import Testing

/// A provisioner that never answers.
@Suite("A volume that nobody makes", .timeLimit(.minutes(2)), .needs("curl"))
struct VolumeWaitTests {
  @Test("is told of on its claim, and on the pod that waits for it")
  func silence() async throws {
    let cluster = try await HollowCluster(nodes: 1, volumeWait: .milliseconds(100))
    let result: Result<Void, any Error>
    do {
      try await wait(cluster.client())
      result = .success(())
    } catch { result = .failure(error) }
    await cluster.stop()
    try result.get()
  }

  private func wait(_ client: APIClient) async throws {
    try await client.create(
      .storageClasses,
      [
        "metadata": ["name": "slow"], "provisioner": "example.com/slow",
        "volumeBindingMode": "WaitForFirstConsumer",
      ])
    try await client.create(
      .volumeClaims, namespace: "default",
      [
        "metadata": ["name": "data"],
        "spec": [
          "storageClassName": "slow", "accessModes": ["ReadWriteOnce"],
          "resources": ["requests": ["storage": "1Gi"]],
        ],
      ])
    try await client.create(
      .pods, namespace: "default",
      [
        "metadata": ["name": "web"],
        "spec": [
          "containers": [["name": "main", "image": "nginx"]],
          "volumes": [["name": "data", "persistentVolumeClaim": ["claimName": "data"]]],
        ],
      ])
    var missing: Set = [
      "PersistentVolumeClaim: Waiting for a volume to be created either by the external provisioner 'example.com/slow' "
        + "or manually by the system administrator. If volume creation is delayed, please verify that the provisioner "
        + "is running and correctly registered.",
      "Pod: running PreBind plugin \"VolumeBinding\": binding volumes: context deadline exceeded",
    ]
    while !missing.isEmpty {
      for event in try await client.list(.events, namespace: "default")["items"].elements {
        missing.remove("\(event["involvedObject"]["kind"].string ?? ""): \(event["message"].string ?? "")")
      }
      try await Task.sleep(for: .milliseconds(50))
    }
    #expect(try await client.get(.pods, namespace: "default", name: "web")["spec"]["nodeName"].isNull)
  }
}
