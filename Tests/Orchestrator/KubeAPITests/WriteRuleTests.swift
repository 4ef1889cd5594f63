import CommonKinds
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import Testing

/// What a write keeps, drops, counts and warns of, as kube-apiserver 1.34 does.
@Suite("Rules of writes") struct WriteRuleTests {
  private func resource(_ object: Value) throws -> ResourceDefinition {
    let kind = try #require(GroupVersionKind(of: object))
    return try #require(Scheme.builtIn.resource(for: kind))
  }

  private func create(_ sent: Value) throws -> Value {
    let resource = try resource(sent)
    var object = try resource.decode(sent).value
    resource.applyDefaults(&object)
    let now = Timestamp(secondsSinceEpoch: 1)
    try resource.prepareForCreate(
      &object, .init(namespace: "default", uid: "u", now: now, random: RandomSource(seed: 1)))
    try resource.validate(object)
    return object
  }

  private func update(_ old: Value, _ subresource: String? = nil, _ change: (inout Value) -> Void) throws -> Value {
    let resource = try resource(old)
    var object = old
    change(&object)
    object = try resource.decode(object).value
    resource.applyDefaults(&object)
    resource.prepareForUpdate(&object, from: old, subresource: subresource)
    try resource.validateUpdate(object, from: old, subresource: subresource)
    return object
  }

  private func json(_ text: String) throws -> Value { try Value(json: Array(text.utf8)) }

  private func object(_ apiVersion: Value, _ kind: Value, _ body: String) throws -> Value {
    var object = try json(body)
    object["apiVersion"] = apiVersion
    object["kind"] = kind
    object["metadata"]["name"] = "o"
    return object
  }

  private func pod(_ spec: String = "{}") throws -> Value {
    var pod = try object("v1", "Pod", #"{"spec":\#(spec)}"#)
    pod["spec"].setDefault("containers", to: [["name": "c", "image": "i"]])
    return pod
  }

  private func workload(_ kind: Value) throws -> Value {
    try object(
      "apps/v1", kind,
      #"""
      {"spec":{"selector":{"matchLabels":{"a":"b"}},
       "template":{"metadata":{"labels":{"a":"b"}},"spec":{"containers":[{"name":"c","image":"i"}]}}}}
      """#)
  }

  // MARK: Generations and statuses

  @Test func `a pod counts the changes of its spec, through subresources too`() throws {
    var pod = try create(pod(#"{"containers":[{"name":"c","image":"i","resources":{"requests":{"cpu":"1"}}}]}"#))
    var generations = [pod["metadata"]["generation"]]
    func step(_ subresource: String?, _ change: (inout Value) -> Void) throws {
      pod = try update(pod, subresource, change)
      generations.append(pod["metadata"]["generation"])
    }
    try step(nil) { $0["metadata"]["labels"]["a"] = "b" }
    try step(nil) { $0["spec"]["containers"][0]["image"] = "j" }
    try step("resize") { $0["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "2" }
    try step("ephemeralcontainers") { $0["spec"]["ephemeralContainers"] = [["name": "e", "image": "i"]] }
    try step("status") { $0["status"]["observedGeneration"] = 4 }
    try step("status") { $0["status"]["observedGeneration"] = .null }
    #expect(generations == [1, 1, 2, 3, 4, 4, 4])
    #expect(pod["status"]["observedGeneration"] == 4)
  }

  @Test func `workloads have the counters that clients expect`() throws {
    #expect(try create(workload("StatefulSet"))["status"] == ["replicas": 0, "availableReplicas": 0])
    let changed = try update(create(workload("DaemonSet"))) { $0["spec"]["template"]["spec"]["hostPID"] = true }
    #expect(changed["metadata"]["annotations"] == ["deprecated.daemonset.template.generation": "2"])
  }

  @Test func `a pod's own amounts decide its requests and its class`() throws {
    let pod = try create(pod(#"{"resources":{"limits":{"cpu":"1","memory":"1Gi"}}}"#))
    #expect(PodView(pod).requests.value == ["cpu": "1", "memory": "1Gi"])
    #expect(pod["status"]["qosClass"] == "Guaranteed")
  }

  // MARK: What earlier releases stored

  @Test func `a pod without a generation gets one with its first change`() throws {
    var old = try create(pod())
    old["metadata"]["generation"] = .null
    #expect(try update(old) { _ in } == old)
    #expect(try update(old) { $0["spec"]["containers"][0]["image"] = "j" }["metadata"]["generation"] == 1)
  }

  @Test func `an object that newer rules refuse can be updated, but not made worse`() throws {
    var old = try create(workload("StatefulSet"))
    old["spec"]["serviceName"] = "a.b"
    #expect(throws: StatusError.self) { try create(old) }
    #expect(try update(old) { $0["spec"]["replicas"] = 3 }["spec"]["replicas"] == 3)
    #expect(throws: StatusError.self) { try update(old) { $0["spec"]["replicas"] = -1 } }
  }

  @Test func `a pod with invalid metadata and status can report and lose its finalizers`() throws {
    var old = try create(pod())
    old["metadata"]["finalizers"] = ["example.com/hold"]
    old["metadata"]["ownerReferences"] = [["apiVersion": "v1", "kind": "Event", "name": "e", "uid": "e"]]
    old["metadata"]["annotations"] = [Self.appArmor: "no profile", Self.mirror: "added later"]
    old["status"]["conditions"] = [["type": "not a name", "status": "True"]]
    old["status"]["hostIPs"] = [["ip": "no address"]]
    for subresource in [nil, "status"] {
      let new = try update(old, subresource) {
        $0["metadata"]["finalizers"] = .null
        $0["metadata"]["annotations"]["note"] = "a"
        $0["status"]["phase"] = "Failed"
      }
      #expect(!new["metadata"].has("finalizers"))
    }
    #expect(try refusedFields(old, "status") { $0["status"]["podIP"] = "no address" } == ["status.podIPs[0]"])
  }

  @Test func `a static pod that only the API refuses still runs`() throws {
    var pod = try create(pod())
    pod["metadata"]["annotations"] = ["seccomp.security.alpha.kubernetes.io/pod": "no profile"]
    #expect(throws: StatusError.self) { try resource(pod).validate(pod) }
    try resource(pod).validate(staticPod: pod)
  }

  @Test func `wrapped base64 is stored in one line, and is no change of an immutable secret`() throws {
    var secret = try create(object("v1", "Secret", #"{"immutable":true,"data":{"a":"YWJj\nYWJj\r\n"}}"#))
    #expect(secret["data"]["a"] == "YWJjYWJj")
    secret["data"]["a"] = "YWJj\nYWJj"
    #expect(try update(secret) { $0["metadata"]["labels"]["a"] = "b" }["data"]["a"] == "YWJjYWJj")
  }

  // MARK: Guards of pods

  private static let mirror = "kubernetes.io/config.mirror"
  private static let appArmor = "container.apparmor.security.beta.kubernetes.io/c"

  private func refusedFields(_ old: Value, _ subresource: String?, _ change: (inout Value) -> Void) throws -> [String] {
    do {
      _ = try update(old, subresource, change)
      return []
    } catch let error as StatusError where error.code == 422 {
      return try #require(error.details).causes.map(\.field)
    }
  }

  @Test(arguments: [mirror, appArmor], [nil, "status", "resize", "ephemeralcontainers"])
  func `no write adds, changes or removes a guarding annotation`(key: String, subresource: String?) throws {
    for (before, after): (Value, Value) in [(.null, "unconfined"), ("runtime/default", "unconfined"), ("", .null)] {
      var old = try create(pod(#"{"nodeName":"n"}"#))
      old["metadata"]["annotations"][key] = before
      func change(_ pod: inout Value) { pod["metadata"]["annotations"][key] = after }
      if subresource == nil || subresource == "status" {
        #expect(try refusedFields(old, subresource, change) == ["metadata.annotations[\(key)]"])
      } else {
        #expect(try update(old, subresource, change) == old)
      }
    }
  }

  @Test func `a terminated container runs again only where a kubelet restarts it`() throws {
    let never = try create(pod(#"{"restartPolicy":"Never","initContainers":[{"name":"init","image":"i"}]}"#))
    func restarts(_ name: Value = "c", code: Value = 0, _ edit: (inout Value) -> Void = { _ in }) throws -> Bool {
      let list = name == "c" ? "containerStatuses" : "initContainerStatuses"
      var old = never
      edit(&old["spec"])
      old["status"][list] = [["name": name, "image": "i", "state": ["terminated": ["exitCode": code]]]]
      return try refusedFields(old, "status") {
        $0["status"][list] = [["name": name, "restartCount": 1, "state": ["running": [:]]]]
      }.isEmpty
    }
    func rule(_ action: Value) -> Value { [["action": action, "exitCodes": ["operator": "In", "values": [42]]]] }
    #expect(try !restarts())
    #expect(try restarts("init"))
    #expect(try restarts { $0["restartPolicy"] = "OnFailure" })
    #expect(try restarts { $0["containers"][0]["image"] = "j" })
    #expect(try restarts(code: 42) { $0["containers"][0]["restartPolicyRules"] = rule("Restart") })
    #expect(try !restarts(code: 1) { $0["containers"][0]["restartPolicyRules"] = rule("Restart") })
    #expect(try restarts { $0["initContainers"][0]["restartPolicyRules"] = rule("RestartAllContainers") })
  }

  // MARK: Gates

  @Test func `gated fields are dropped, unless the stored object has them`() throws {
    let gated = try pod(
      #"""
      {"hostnameOverride":"a","volumes":[{"name":"v","image":{"reference":"r"}}],
       "containers":[{"name":"c","image":"i","restartPolicy":"Never","restartPolicyRules":[{"action":"Restart"}],
                      "volumeMounts":[{"name":"v","mountPath":"/v"}]}]}
      """#)
    #expect(try create(gated) == create(pod()))
    var old = try create(workload("Deployment"))
    func name(after old: Value) throws -> Value {
      let new = try update(old) { $0["spec"]["template"]["spec"]["hostnameOverride"] = "b" }
      return new["spec"]["template"]["spec"]["hostnameOverride"]
    }
    #expect(try name(after: old).isNull)
    old["spec"]["template"]["spec"]["hostnameOverride"] = "a"
    #expect(try name(after: old) == "b")
  }

  // MARK: Devices

  @Test func `a claim is allocated once, and what drivers said goes with its devices`() throws {
    let spec = #"{"spec":{"devices":{"requests":[{"name":"r","exactly":{"deviceClassName":"gpu"}}]}}}"#
    let claim = try create(object("resource.k8s.io/v1", "ResourceClaim", spec))
    let usage = QuotaUsage.of(claim, GroupResource(group: "resource.k8s.io", resource: "resourceclaims"))
    #expect(usage["gpu.deviceclass.resource.k8s.io/devices"] == Quantity(1))
    let status = try json(
      #"""
      {"allocation":{"devices":{"results":[{"request":"r","driver":"a.b","pool":"p","device":"d"}]}},
       "devices":[{"driver":"a.b","pool":"p","device":"d"}]}
      """#)
    let allocated = try update(claim, "status") { $0["status"] = status }
    #expect(allocated["status"] == status)
    #expect(throws: StatusError.self) {
      try update(allocated, "status") { $0["status"]["allocation"]["devices"]["results"][0]["request"] = "x" }
    }
    #expect(try update(allocated, "status") { $0["status"]["allocation"] = .null }["status"] == [:])
  }

  @Test func `a quota can be about the claims of one attributes class`() throws {
    let scope = #"{"scopeName":"VolumeAttributesClass","operator":"In","values":["fast"]}"#
    let spec = #"{"spec":{"hard":{"requests.storage":"1Gi"},"scopeSelector":{"matchExpressions":[\#(scope)]}}}"#
    let quota = QuotaView(try create(object("v1", "ResourceQuota", spec)))
    let claims = GroupResource(group: "", resource: "persistentvolumeclaims")
    #expect(quota.concerns(["spec": ["volumeAttributesClassName": "fast"]], claims))
    #expect(!quota.concerns(["spec": [:]], claims))
  }

  // MARK: Warnings

  @Test func `authors are warned of ports, volumes and files`() throws {
    let pod = try create(
      pod(
        #"""
        {"volumes":[{"name":"g","glusterfs":{"endpoints":"e","path":"p"}},
                    {"name":"m","configMap":{"name":"a","items":[{"key":"a","path":"a"},{"key":"b","path":"a/b"}]}}],
         "containers":[{"name":"c","image":"i","ports":[{"containerPort":80},{"containerPort":80}]}]}
        """#))
    #expect(
      PodWarnings.about(pod) == [
        "spec.volumes[0].glusterfs: deprecated in v1.25, non-functional in v1.26+",
        #"volume "m" (ConfigMap "a"): overlapping paths: "a/b" with "a""#,
        "spec.containers[0].ports[1]: duplicate port definition with spec.containers[0].ports[0]",
      ])
    let service = try create(object("v1", "Service", #"{"spec":{"clusterIP":"None","externalIPs":["1.2.3.4"]}}"#))
    #expect(PodWarnings.about(service, ofKind: "Service") == ["spec.externalIPs is ignored for headless services"])
  }

  @Test func `the baseline forbids a probe's host from 1.34 on`() throws {
    let pod = try pod(#"{"containers":[{"name":"c","livenessProbe":{"httpGet":{"host":"a","port":1}}}]}"#)
    var standard = PodSecurityPolicy.Standard()
    standard.level = .baseline
    #expect(
      standard.violations(by: pod) == #"probe or lifecycle host (container "c" uses probe or lifecycle host "a")"#)
    standard.version = "v1.33"
    #expect(standard.violations(by: pod) == nil)
  }
}
