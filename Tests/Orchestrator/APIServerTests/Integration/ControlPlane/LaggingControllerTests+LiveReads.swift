import HostEnvironment
import KubeAPI
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient

/// Decisions of 1.37 that a controller confirms with the API server.
extension LaggingControllerTests {
  @Test("keeps a node ready whose Lease is renewed, although the cache doesn't show it")
  func stalledLeases() async throws {
    try await withContext(version: .newest) { context, api in
      api.servedVersion.current = .newest
      let controller: NodeLifecycleController = NodeLifecycleController(context)
      for name in ["alive", "dead"] {
        let ready: Value = ["type": "Ready", "status": "True"]
        context.informer(.nodes).store(
          try await api.create(.nodes, ["metadata": ["name": Value(name)], "status": ["conditions": [ready]]]))
      }
      _ = try? await api.create(.namespaces, ["metadata": ["name": "kube-node-lease"]])
      let lease: Value = ["metadata": ["name": "alive"], "spec": ["renewTime": "2026-01-01T00:00:00.000000Z"]]
      try await api.create(.leases, namespace: "kube-node-lease", lease)
      func passMinute() {
        let start: MonotonicTime = .now
        for second in 0...60 { context.observed.tick(at: start + .seconds(second), isObserving: second < 60) }
      }
      func isReady(_ name: String) async throws -> Bool { NodeView(try await api.get(.nodes, name: name)).isReady }
      passMinute()
      try await run([controller.run]) {
        try await waitFor("the dead node") { try await !isReady("dead") }
        #expect(try await isReady("alive"))
        // The same renewal doesn't count twice.
        try await waitFor("the other node") {
          passMinute()
          context.informer(.nodes).store(try await api.get(.nodes, name: "alive"))
          return try await !isReady("alive")
        }
        return true
      }
    }
  }

  @Test("reports claims as unused after a raise, except one whose pod the cache lacks")
  func unusedClaims() async throws {
    try await withContext(version: .newest) { context, api in
      api.servedVersion.current = .v136
      let controller: ClaimUsageController = ClaimUsageController(context)
      for name in ["busy", "idle"] {
        let spec: Value = ["accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1Gi"]]]
        var claim: Value = try await api.create(
          .volumeClaims, namespace: "default", ["metadata": ["name": Value(name)], "spec": spec])
        claim["status"]["phase"] = "Bound"
        context.informer(.volumeClaims).store(try await api.update(.volumeClaims, claim, subresource: "status"))
      }
      var user: Value = pod(["name": "user"])
      user["spec"]["volumes"] = [["name": "v", "persistentVolumeClaim": ["claimName": "busy"]]]
      try await api.create(.pods, namespace: "default", user)
      func status(_ name: String) async throws -> String? {
        AnyObjectView(try await api.get(.volumeClaims, namespace: "default", name: name))
          .condition("Unused")?["status"].string
      }
      try await run([controller.run]) {
        api.servedVersion.current = .newest
        return try await status("idle") == "True"
      }
      #expect(try await status("busy") == nil)
    }
  }
}
