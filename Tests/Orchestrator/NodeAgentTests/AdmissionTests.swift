import KubeAPI
import Synchronization
import Testing

@testable import Containers
@testable import NodeAgent

@Suite("Whether a node takes a pod") struct AdmissionTests {
  private static let node: Value = [
    "metadata": ["name": "a", "labels": ["disk": "fast"]],
    "spec": ["taints": [["key": "k", "effect": "NoExecute"], ["key": "l", "effect": "NoSchedule"]]],
    "status": ["allocatable": ["cpu": "2", "memory": "1Gi", "pods": "3"]],
  ]

  /// A pod that tolerates the node, with what else it is to have.
  private func pod(
    _ name: String, cpu: String = "0", port: Int = 0, hasBegun: Bool = false, _ spec: Value = [:]
  ) -> Value {
    var object: Value = [
      "metadata": ["name": Value(name), "namespace": "default", "uid": Value(name)], "spec": spec,
      "status": ["phase": "Pending"],
    ]
    object["spec"].setDefault("tolerations", to: [["operator": "Exists"]])
    object["spec"]["containers"] = [
      [
        "name": "c", "resources": ["requests": ["cpu": Value(cpu)]],
        "ports": [["containerPort": 80, "hostPort": Value(port), "protocol": "TCP"]],
      ]
    ]
    if hasBegun { object["status"]["startTime"] = "2026-11-23T12:00:00Z" }
    return object
  }

  private func rejection(_ pod: Value, beside others: Value...) -> PodAdmission.Rejection? {
    PodAdmission.rejection(
      of: PodView(pod), by: NodeView(Self.node), beside: others.map { PodView($0) })
  }

  @Test func `what speaks against a pod`() {
    let other = pod("other", cpu: "1500m", port: 8080)
    #expect(rejection(pod("p", cpu: "500m", port: 8081), beside: other) == nil)
    #expect(
      rejection(pod("p", cpu: "501m"), beside: other)
        == .init(
          reason: "OutOfcpu",
          message: "Node didn't have enough resource: cpu, requested: 501, used: 1500, capacity: 2000"))
    #expect(
      rejection(pod("p"), beside: other, other, other)
        == .init(
          reason: "OutOfpods",
          message: "Node didn't have enough resource: pods, requested: 1, used: 3, capacity: 3"))
    #expect(
      rejection(pod("p", port: 8080), beside: other)
        == .init(
          reason: "NodePorts",
          message: "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"))
    #expect(rejection(pod("p", ["os": ["name": "linux"]])) == nil)
    #expect(rejection(pod("p", ["os": ["name": "windows"]]))?.reason == "PodOSNotSupported")
    #expect(rejection(pod("p", ["nodeSelector": ["disk": "fast"]])) == nil)
    #expect(rejection(pod("p", ["nodeSelector": ["disk": "slow"]]))?.reason == "NodeAffinity")
    #expect(rejection(pod("p", ["tolerations": []]))?.reason == "TaintToleration")
    #expect(rejection(pod("p", ["tolerations": [["key": "k", "operator": "Exists"]]])) == nil)
  }

  @Test func `of two pods for one port the first is taken, until it has ended`() async throws {
    let pods = Mutex([pod("running", port: 1, hasBegun: true), pod("p", port: 2), pod("q", port: 2)])
    let admission = PodAdmission(
      sysctls: SysctlAllowlist(), node: { _ in Self.node }, pods: { pods.withLock { $0 } })
    func reason(_ pod: Value) async throws -> String? {
      try await admission.rejection(of: PodManifest(pod))?.reason
    }
    #expect(try await reason(pod("r", port: 1)) == "NodePorts")
    #expect(try await reason(pod("p", port: 2)) == nil)
    #expect(try await reason(pod("q", port: 2)) == "NodePorts")
    // Asked again, a pod doesn't stand in its own way.
    #expect(try await reason(pod("p", port: 2)) == nil)
    pods.withLock { $0[1]["status"]["phase"] = "Succeeded" }
    #expect(try await reason(pod("q", port: 2)) == nil)
  }

  @Test func `the Node is read no older than the binding, and pressure is the first objection`() async throws {
    let pressure: PressureState = PressureState()
    let admission: PodAdmission = PodAdmission(
      sysctls: SysctlAllowlist(), node: { $0 == "7" ? Self.node : [:] }, pods: { [] }, pressure: pressure)
    var object: Value = pod("p", ["nodeSelector": ["disk": "fast"]])
    object["metadata"]["resourceVersion"] = "7"
    var reasons: [String?] = [try await admission.rejection(of: PodManifest(object))?.reason]
    object["spec"]["securityContext"]["sysctls"] = [["name": "kernel.sem"]]
    for conditions: Set<Pressure> in [[], [.disk]] {
      pressure.set(conditions)
      reasons.append(try await admission.rejection(of: PodManifest(object))?.reason)
    }
    #expect(reasons == [nil, "SysctlForbidden", "Evicted"])
  }

  @Test func `a resize has to fit beside what others were promised`() async throws {
    var other = pod("other", cpu: "2", hasBegun: true)
    // It asks for more than it has got.
    other["status"]["containerStatuses"] = [["name": "c", "allocatedResources": ["cpu": "500m"]]]
    let pods = Mutex([other, pod("p", cpu: "1", hasBegun: true)])
    let admission = PodAdmission(
      sysctls: SysctlAllowlist(), node: { _ in Self.node }, pods: { pods.withLock { $0 } })
    func verdict(_ name: String, _ cpu: String) async throws -> PodLifecycle.ResizeVerdict {
      try await admission.resize(of: PodManifest(pod(name, cpu: cpu, hasBegun: true)))
    }
    #expect(
      try await verdict("p", "3")
        == .infeasible("Node didn't have enough capacity: cpu, requested: 3000, capacity: 2000"))
    #expect(
      try await verdict("p", "1600m")
        == .deferred("Node didn't have enough resource: cpu, requested: 1600, used: 500, capacity: 2000"))
    #expect(try await verdict("p", "1500m") == .granted)
    // What it was promised counts before the API tells it.
    #expect(
      try await verdict("other", "600m")
        == .deferred("Node didn't have enough resource: cpu, requested: 600, used: 1500, capacity: 2000"))
  }

  @Test func `deferred resizes get room by priority, then by how long they have waited`() async throws {
    func waiting(_ name: String, cpu: String, since second: Int, priority: Int = 0) -> Value {
      var object: Value = pod(name, cpu: cpu, hasBegun: true, ["priority": Value(priority)])
      object["status"]["containerStatuses"] = [["name": "c", "allocatedResources": ["cpu": "100m"]]]
      let since: Value = Value("2026-11-23T12:00:0\(second)Z")
      object["status"]["conditions"] = [
        ["type": "PodResizePending", "reason": "Deferred", "lastTransitionTime": since]
      ]
      return object
    }
    func isGranted(_ asking: Value, beside other: Value) async throws -> Bool {
      let pods: [Value] = [asking, other]
      let admission: PodAdmission = PodAdmission(sysctls: SysctlAllowlist(), node: { _ in Self.node }, pods: { pods })
      return try await admission.resize(of: PodManifest(asking)) == .granted
    }
    let asking: Value = waiting("p", cpu: "1500m", since: 2)
    #expect(try await isGranted(asking, beside: waiting("q", cpu: "1500m", since: 3)))
    #expect(try await isGranted(asking, beside: waiting("q", cpu: "1500m", since: 1)) == false)
    #expect(try await isGranted(asking, beside: waiting("q", cpu: "1500m", since: 3, priority: 1)) == false)
    // An earlier resize blocks nothing if it doesn't fit, or if it leaves enough room.
    #expect(try await isGranted(asking, beside: waiting("q", cpu: "2", since: 1)))
    #expect(try await isGranted(asking, beside: waiting("q", cpu: "500m", since: 1)))
  }

  @Test func `sysctls`() throws {
    func objection(
      _ name: String, _ list: SysctlAllowlist = SysctlAllowlist(), _ spec: Value = [:]
    ) -> String? {
      var spec = spec
      spec["securityContext"]["sysctls"] = [["name": Value(name), "value": "1"]]
      return list.objection(to: spec)
    }
    #expect(objection("net.ipv4.tcp_syncookies") == nil)
    #expect(objection("net/ipv4/tcp_syncookies") == nil)
    #expect(objection("kernel.sem") == "\"kernel.sem\" not allowlisted")
    #expect(
      objection("net/ipv4/tcp_syncookies", SysctlAllowlist(), ["hostNetwork": true])
        == "\"net.ipv4.tcp_syncookies\" not allowed with host net enabled")
    #expect(objection("net.ipv4.tcp_notsent_lowat", SysctlAllowlist().following { .v136 }) != nil)
    #expect(objection("net.ipv4.tcp_notsent_lowat", SysctlAllowlist().following { .v137 }) == nil)
    let list = try SysctlAllowlist(unsafe: ["kernel.sem", "net.core.*"])
    #expect(objection("kernel.sem", list) == nil)
    #expect(objection("net.core.somaxconn", list) == nil)
    #expect(objection("net.ipv4.ip_forward", list) != nil)
    #expect(objection("kernel.sem", list, ["hostIPC": true]) != nil)
    for pattern in ["*", "kernel.*", "vm.swappiness", "net..x", "", "net.*.x"] {
      #expect(throws: RuntimeError.self, "\(pattern)") { try SysctlAllowlist(unsafe: [pattern]) }
    }
  }
}
