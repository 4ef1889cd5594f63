import CommonKinds
import KubeAPI
import Testing

/// What objects use of quotas, and what becomes of writes.
@Suite("Quotas")
struct QuotaTests {
  private static let pods = GroupResource(group: "", resource: "pods")

  private static func pod(_ requests: Value = [:], limits: Value = [:], phase: String = "Running") -> Value {
    [
      "metadata": ["name": "p", "uid": "1"], "status": ["phase": Value(phase)],
      "spec": ["containers": [["name": "a", "resources": ["requests": requests, "limits": limits]]]],
    ]
  }

  private static func quota(
    _ hard: Value, used: Value = [:], spec: Value = [:], isCounted: Bool = true
  ) -> Value {
    var quota: Value = ["metadata": ["name": "q", "uid": "q"], "spec": spec, "status": [:]]
    quota["spec"]["hard"] = hard
    if isCounted { quota["status"] = ["hard": hard, "used": used] }
    return quota
  }

  // MARK: Usage

  @Test("count what a pod still has while it is resized, but nothing that it will never get")
  func resized() {
    var pod = Self.pod(["cpu": "1"], limits: ["cpu": "2"])
    pod["status"]["containerStatuses"] = [
      [
        "name": "a", "allocatedResources": ["cpu": "2"],
        "resources": ["requests": ["cpu": "3"], "limits": ["cpu": "4"]],
      ]
    ]
    #expect(QuotaUsage.of(pod, Self.pods)["requests.cpu"] == Quantity(3))
    #expect(QuotaUsage.of(pod, Self.pods)["limits.cpu"] == Quantity(4))
    pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "9"
    #expect(QuotaUsage.of(pod, Self.pods)["requests.cpu"] == Quantity(9))
    pod["status"]["conditions"] = [["type": "PodResizePending", "status": "True", "reason": "Infeasible"]]
    #expect(QuotaUsage.of(pod, Self.pods)["requests.cpu"] == Quantity(3))
  }

  @Test(
    "count what an object uses",
    arguments: [
      (
        "pods", pod(["cpu": "100m", "example.com/gpu": "2"], limits: ["cpu": "1"]),
        [
          "count/pods": "1", "pods": "1", "cpu": "100m", "requests.cpu": "100m", "limits.cpu": "1",
          "requests.example.com/gpu": "2",
        ]
      ),
      ("pods", pod(["cpu": "100m"], phase: "Succeeded"), ["count/pods": "1"]),
      ("secrets", ["kind": "Secret"], ["count/secrets": "1", "secrets": "1"]),
      ("deployments.apps", ["kind": "Deployment"], ["count/deployments.apps": "1"]), ("events", ["kind": "Event"], [:]),
      (
        "services", ["spec": ["type": "LoadBalancer", "ports": [["port": 1, "nodePort": 30_000], ["port": 2]]]],
        ["count/services": "1", "services": "1", "services.loadbalancers": "1", "services.nodeports": "1"]
      ),
      (
        "persistentvolumeclaims",
        ["spec": ["storageClassName": "gold", "resources": ["requests": ["storage": "1Gi"]]]],
        [
          "count/persistentvolumeclaims": "1", "persistentvolumeclaims": "1", "requests.storage": "1Gi",
          "gold.storageclass.storage.k8s.io/persistentvolumeclaims": "1",
          "gold.storageclass.storage.k8s.io/requests.storage": "1Gi",
        ]
      ),
    ] as [(String, Value, Value)])
  func usage(_ resource: String, _ object: Value, _ expected: Value) {
    let parts = resource.split(separator: ".", maxSplits: 1).map(String.init)
    let resource = GroupResource(group: parts.count > 1 ? parts[1] : "", resource: parts[0])
    let usage = QuotaUsage.of(object, resource)
    #expect(usage == ResourceAmounts(expected))
    // Who counts a namespace finds the object by each of these names.
    for (name, _) in usage.amounts { #expect(QuotaResources.resource(using: name) == resource) }
  }

  @Test(
    "with scopes are about some pods alone",
    arguments: [
      (["scopes": ["BestEffort"]], false), (["scopes": ["NotBestEffort", "Terminating"]], true),
      (["scopes": ["NotTerminating"]], false), (["scopes": ["CrossNamespacePodAffinity"]], true),
      (["scopes": ["PriorityClass"]], true), (selector("In", ["low", "high"]), true), (selector("In", ["low"]), false),
      (selector("NotIn", ["high"]), false), (selector("Exists", []), true), (selector("DoesNotExist", []), false),
    ] as [(Value, Bool)])
  func scopes(_ spec: Value, _ isConcerned: Bool) {
    var pod = Self.pod(["cpu": "1"])
    pod["spec"]["activeDeadlineSeconds"] = 60
    pod["spec"]["priorityClassName"] = "high"
    pod["spec"]["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] = [
      ["weight": 1, "podAffinityTerm": ["namespaces": ["other"]]]
    ]
    let quota = QuotaView(["spec": spec])
    #expect(quota.concerns(pod, Self.pods) == isConcerned)
    #expect(!quota.concerns(["kind": "Secret"], GroupResource(group: "", resource: "secrets")))
  }

  private static func selector(_ kind: Value, _ values: Value) -> Value {
    ["scopeSelector": ["matchExpressions": [["scopeName": "PriorityClass", "operator": kind, "values": values]]]]
  }

  // MARK: Decisions

  private func used(_ decision: QuotaCharge.Decision) -> [Value]? {
    if case .granted(let quotas) = decision { quotas.map { $0["status"]["used"] } } else { nil }
  }

  @Test("go up and down with what a write changes")
  func charges() {
    let quota = Self.quota(["pods": "3", "requests.memory": "1Gi"], used: ["pods": "1", "requests.memory": "500Mi"])
    let pod = Self.pod(["memory": "100Mi"])
    let made = QuotaCharge(of: Self.pods, from: .null, to: pod).decide([quota])
    #expect(used(made) == [["pods": "2", "requests.memory": "600Mi"]])
    let gone = QuotaCharge(of: Self.pods, from: pod, to: .null).decide([quota])
    #expect(used(gone) == [["pods": "0", "requests.memory": "400Mi"]])
    let ended = Self.pod(["memory": "100Mi"], phase: "Failed")
    #expect(used(QuotaCharge(of: Self.pods, from: pod, to: ended, isReport: true).decide([quota])) == used(gone))
    #expect(QuotaCharge(of: Self.pods, from: ended, to: .null).decide([quota]) == .granted([]))
    #expect(QuotaCharge(of: Self.pods, from: pod, to: pod).decide([quota]) == .granted([]))
  }

  @Test("refuse what is too much, and only that")
  func refusals() {
    let quota = Self.quota(
      ["pods": "3", "requests.memory": "1Gi", "cpu": "1"], used: ["pods": "3", "requests.memory": "600Mi", "cpu": "0"])
    let pod = Self.pod(["memory": "700Mi", "cpu": "1"])
    let text =
      "exceeded quota: q, requested: pods=1,requests.memory=700Mi, used: pods=3,requests.memory=600Mi, "
      + "limited: pods=3,requests.memory=1Gi"
    #expect(QuotaCharge(of: Self.pods, from: .null, to: pod).decide([quota]) == .refused(text))
    // What is used already, and more than there may be, can go, and be told of.
    let full = Self.quota(["pods": "1"], used: ["pods": "5"])
    #expect(used(QuotaCharge(of: Self.pods, from: pod, to: .null).decide([full])) == [["pods": "4"]])
    let ended = Self.pod(phase: "Failed")
    #expect(used(QuotaCharge(of: Self.pods, from: ended, to: pod, isReport: true).decide([full])) == [["pods": "6"]])
  }

  @Test("want every container to say what they bound of processor and memory")
  func omissions() {
    var pod = Self.pod(["cpu": "1"])
    pod["spec"]["containers"].append(["name": "b"])
    pod["spec"]["initContainers"] = [["name": "0", "resources": ["requests": ["cpu": "1", "memory": "1"]]]]
    let quota = Self.quota(["cpu": "9", "requests.memory": "9Gi", "pods": "9", "requests.ephemeral-storage": "1"])
    #expect(
      QuotaCharge(of: Self.pods, from: .null, to: pod).decide([quota])
        == .refused("failed quota: q: must specify cpu for: b; requests.memory for: a,b"))
    // It is told before another one's bounds are.
    let full = Self.quota(["pods": "1"], used: ["pods": "1"])
    #expect(
      QuotaCharge(of: Self.pods, from: .null, to: pod).decide([full, quota])
        == .refused("failed quota: q: must specify cpu for: b; requests.memory for: a,b"))
    // Those that were there before the quota go on.
    #expect(QuotaCharge(of: Self.pods, from: pod, to: pod).decide([quota]) == .granted([]))
  }

  @Test("have a say before they are counted, and know that they aren't")
  func uncounted() {
    let quota = Self.quota(["pods": "2"], isCounted: false)
    let secret = QuotaCharge(of: GroupResource(group: "", resource: "secrets"), from: .null, to: ["kind": "Secret"])
    #expect(QuotaCharge(of: Self.pods, from: .null, to: Self.pod()).concerns(quota))
    #expect(!secret.concerns(quota))
    #expect(QuotaCharge(of: Self.pods, from: .null, to: Self.pod()).needsCount(of: quota))
    // What goes waits for no count, but whoever counts notices.
    let deletion = QuotaCharge(of: Self.pods, from: Self.pod(), to: .null)
    #expect(!deletion.needsCount(of: quota) && deletion.decide([quota]) == .granted([quota]))
    let view = QuotaView(quota)
    #expect(!view.isCounted && view.resources == [Self.pods])
    let counted = view.counted(view.usage(of: [Self.pod(), Self.pod(phase: "Failed")], Self.pods))
    #expect(counted["status"] == ["hard": ["pods": "2"], "used": ["pods": "1"]])
    #expect(QuotaView(counted).isCounted)
    // Its author wants something else now.
    var changed = counted
    changed["spec"]["hard"]["pods"] = "3"
    #expect(!QuotaView(changed).isCounted)
  }

  @Test func `keep the usage of a kind that can't be counted, and invent none`() {
    let quota = QuotaView(Self.quota(["pods": "9", "cpu": "9", "secrets": "9"], used: ["pods": "3", "secrets": "3"]))
    #expect(quota.counted(ResourceAmounts(), except: [Self.pods])["status"]["used"] == ["pods": "3", "secrets": "0"])
  }

  @Test func `let a pod pay for one ResourceClaim at most`() {
    func claim(_ name: Value, of apiVersion: Value = "v1", uid: Value = "1") -> Value {
      var claim: Value = ["spec": ["devices": ["requests": [["exactly": ["deviceClassName": "gpu"]]]]]]
      let owner: Value = ["apiVersion": apiVersion, "kind": "Pod", "name": "p", "uid": uid, "controller": true]
      claim["metadata"] = ["name": name, "uid": name, "ownerReferences": [owner]]
      claim["metadata"]["annotations"][ResourceClaimView.extendedResourceKey] = "true"
      return claim
    }
    func isPaid(_ claim: Value, stored: [Value] = [], statusNames name: Value = .null) -> Bool {
      let resource: String = DeviceClassView.resourcePrefix + "gpu"
      var pod: Value = Self.pod([resource: "1"])
      pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"] = name
      let extended = ExtendedResourceQuota(classes: [], claims: stored) { [pod] _ in pod }
      return QuotaUsage.of(claim, QuotaResources.deviceClaims, extended: extended)["requests." + resource].isZero
    }
    #expect(isPaid(claim("a")) && isPaid(claim("a"), stored: [claim("a")]))
    #expect(isPaid(claim("a"), stored: [claim("b")], statusNames: "a"))
    #expect(!isPaid(claim("a"), statusNames: "b"))
    #expect(!isPaid(claim("a", of: "other.test/v1")))
    // An update moves the claim to a pod that has one already.
    #expect(!isPaid(claim("a"), stored: [claim("a", uid: "2"), claim("b")]))
  }

  @Test("don't count themselves when they go")
  func itself() {
    let quota = Self.quota(["resourcequotas": "2"], used: ["resourcequotas": "1"])
    let quotas = GroupResource(group: "", resource: "resourcequotas")
    #expect(QuotaCharge(of: quotas, from: quota, to: .null).decide([quota]) == .granted([]))
  }
}
