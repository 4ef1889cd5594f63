import KubeAPI
import Logging
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient
@testable import Scheduler

/// The shared informers don't run. In each test they are wrong about `kept`, and right about `spent`, which comes later.
@Suite("A volume controller whose caches lag", .timeLimit(.minutes(2)), .needs("curl"))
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

  @Test("lets no pod be bound for a claim that was recreated")
  func recreatedClaim() async throws {
    try await withContext { context, api in
      let binder = VolumeBinder(client: api, timeout: .seconds(60), log: context.log)
      for name: Value in ["kept", "spent"] {
        let spec: Value = [
          "accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]], "volumeName": name,
        ]
        var claim = try await api.create(
          .volumeClaims, namespace: "default", ["metadata": ["name": name], "spec": spec])
        claim["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"] = "yes"
        claim["status"]["phase"] = "Bound"
        if name == "kept" { claim["metadata"]["uid"] = "earlier" }
        binder.informers.first { $0.type == .volumeClaims }?.store(claim)
        binder.informers.first { $0.type == .volumes }?.store(volume(name))
        var pod: Value = ["metadata": ["name": name, "namespace": "default"]]
        pod["spec"]["volumes"] = [["name": "data", "persistentVolumeClaim": ["claimName": name]]]
        let progress = try await binder.bind(for: PodView(pod), on: "node", ["metadata": ["name": "node"]])
        #expect(progress == (name == "kept" ? .impossible : .ready))
      }
    }
  }

  @Test("reports a provisioner's refusal to the pod that waits, but not to its successor")
  func refusedNode() async throws {
    try await withContext { context, api in
      let binder = VolumeBinder(client: api, timeout: .seconds(60), log: context.log)
      let spec: Value = ["accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]]]
      try await api.create(.volumeClaims, namespace: "default", ["metadata": ["name": "data"], "spec": spec])
      let refusal = try Value(json: Array(#"{"metadata": {"annotations": null}}"#.utf8))
      var answers: [VolumeBinder.Progress] = []
      for uid: Value in ["deleted", "next", "next"] {
        let claim = try await api.patch(.volumeClaims, namespace: "default", name: "data", .merge, refusal)
        binder.informers.first { $0.type == .volumeClaims }?.store(claim)
        var pod: Value = ["metadata": ["uid": uid, "namespace": "default"]]
        pod["spec"]["volumes"] = [["name": "data", "persistentVolumeClaim": ["claimName": "data"]]]
        binder.assume([:], for: PodView(pod))
        answers.append(try await binder.bind(for: PodView(pod), on: "node", [:]))
        if uid == "deleted" { binder.forget(PodView(pod)) }
      }
      #expect(answers == [.underWay, .underWay, .failed("provisioning failed for PVC \"data\"")])
    }
  }

  @Test("looks again after it has created or read a volume that its cache lacks")
  func recheck() async throws {
    try await withContext { context, api in
      let recheck = Recheck()
      try await Recheck.$current.withValue(recheck) {
        let created = try await api.create(.volumes, volume("kept"))
        #expect(recheck.takeRequest())
        _ = try await context.findCurrent(.volumes, name: "kept")
        #expect(recheck.takeRequest())
        context.informer(.volumes).store(created)
        _ = try await context.findCurrent(.volumes, name: "kept")
        #expect(!recheck.takeRequest())
      }
    }
  }

  @Test("keeps the attributes class of a new volume or claim", arguments: [false, true])
  func attributesClass(isClaim: Bool) async throws {
    try await withContext { context, api in
      let controller = AttributesClassController(context)
      let task = Task { await controller.run() }
      defer { task.cancel() }
      if isClaim {
        var claim: Value = ["metadata": ["name": "kept"], "spec": ["volumeAttributesClassName": "kept"]]
        (claim["spec"]["accessModes"], claim["spec"]["resources"]) = (
          ["ReadWriteOnce"], ["requests": ["storage": "1Gi"]]
        )
        try await api.create(.volumeClaims, namespace: "default", claim)
      } else {
        try await api.create(.volumes, volume("kept"))
      }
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
