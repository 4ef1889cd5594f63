import KubeAPI
import Logging
import Testing

@testable import Controllers
@testable import KubeClient

/// The shared informers don't run. In each test they are wrong about `kept`, and right about `spent`, which comes later.
@Suite("A volume controller whose caches lag", .timeLimit(.minutes(2)))
struct LaggingVolumeTests {
  private func withContext(_ body: (ControllerContext, APIClient) async throws -> Void) async throws {
    try await ServerFixture.with(MemoryStore()) { _, api in
      var log = Logger(label: "test")
      log.logLevel = .critical
      try await body(ControllerContext(client: api, log: log), api)
    }
  }

  private func volume(_ name: Value) -> Value {
    let spec: Value = [
      "accessModes": ["ReadWriteOnce"], "capacity": ["storage": "1Gi"], "volumeAttributesClassName": name,
      "csi": ["driver": "d", "volumeHandle": name],
    ]
    return ["metadata": ["name": name], "spec": spec]
  }

  @Test("forces no detach from a node that is back in service")
  func detach() async throws {
    try await withContext { context, api in
      let controller = AttachDetachController(context)
      let task = Task { await controller.run() }
      defer { task.cancel() }
      for name in ["kept", "spent"] {
        let disk = Value("kubernetes.io/csi/d^" + name)
        var node: Value = ["metadata": ["name": Value(name)]]
        node["metadata"]["annotations"]["volumes.kubernetes.io/controller-managed-attach-detach"] = "true"
        node["spec"]["taints"] = [["key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"]]
        node["status"] = ["volumesInUse": [disk], "volumesAttached": [["name": disk, "devicePath": ""]]]
        node = try await api.create(.nodes, node)
        if name == "kept" { try await api.patch(.nodes, name: name, .merge, ["spec": ["taints": []]]) }
        context.informer(.nodes).store(node)
      }
      try await waitFor("the detach") { try await NodeView(api.get(.nodes, name: "spent")).volumesAttached.isEmpty }
      let kept = NodeView(try await api.get(.nodes, name: "kept"))
      #expect(kept.volumesAttached.count == 1)
    }
  }

  @Test("keeps the attributes class of a new volume")
  func attributesClass() async throws {
    try await withContext { context, api in
      let controller = AttributesClassController(context)
      let task = Task { await controller.run() }
      defer { task.cancel() }
      try await api.create(.volumes, volume("kept"))
      for name in ["kept", "spent"] {
        let object: Value = ["metadata": ["name": Value(name)], "driverName": "d", "parameters": ["a": "b"]]
        try await api.create(.volumeAttributesClasses, object)
        try await api.delete(.volumeAttributesClasses, name: name)
      }
      try await waitFor("the deletion") { try await api.find(.volumeAttributesClasses, name: "spent") == nil }
      let kept = try await api.find(.volumeAttributesClasses, name: "kept")
      #expect(kept != nil)
    }
  }
}
