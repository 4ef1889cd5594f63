import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import TestKit
import Testing

@testable import RequestHandlers

@Suite("What a node's credentials and the API server's name give", .timeLimit(.minutes(2)), .needs("curl"))
struct NodeAccessTests {
  private struct Clients {
    let admin, kubelet, agent, proxy, leave: APIClient
    let directory: String
  }

  private func withClients(_ body: (Clients) async throws -> Void) async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    func client(_ agent: String, _ file: String = "node-node-1.kubeconfig") throws -> APIClient {
      try APIClient(Kubeconfig(path: "\(server.directory.path)/\(file)"), userAgent: agent)
    }
    var failure: (any Error)?
    do {
      try await body(
        Clients(
          admin: client("test", "kubeconfig"), kubelet: client("kubelet"), agent: client("martlet-node"),
          proxy: client("martlet-proxy"), leave: client("martlet-leave"), directory: server.directory.path))
    } catch { failure = error }
    await server.stop()
    if let failure { throw failure }
  }

  private func code(_ call: () async throws -> Value) async -> Int {
    do { _ = try await call() } catch { return (error as? StatusError)?.code ?? 0 }
    return 200
  }

  private func names(_ list: Value) -> [String] { list["items"].elements.map { AnyObjectView($0).name } }

  private func pod(_ name: String, on node: String) -> Value {
    let container: Value = [
      "name": "private", "image": "private", "args": ["private"], "env": [["name": "A", "value": "private"]],
      "ports": [["name": "web", "containerPort": 80]],
    ]
    let sidecar: Value = ["name": "side", "image": "private", "restartPolicy": "Always"]
    let volume: Value = ["name": "private", "persistentVolumeClaim": ["claimName": Value(name)]]
    return [
      "metadata": ["name": Value(name), "labels": ["app": "a"], "annotations": ["a": "private"]],
      "spec": ["nodeName": Value(node), "containers": [container], "initContainers": [sidecar], "volumes": [volume]],
    ]
  }

  private func claim(
    _ name: String, on node: String, of provisioner: String = StorageClassView.localProvisioner, _ clients: Clients
  ) async throws -> VolumeClaimView {
    let annotations: Value = [
      VolumeClaimView.selectedNodeKey: Value(node), VolumeClaimView.provisionerKey: Value(provisioner),
    ]
    let spec: Value = [
      "accessModes": ["ReadWriteOnce"], "resources": ["requests": ["storage": "1"]], "storageClassName": "local",
    ]
    let object: Value = ["metadata": ["name": Value(name), "annotations": annotations], "spec": spec]
    return VolumeClaimView(try await clients.admin.create(.volumeClaims, namespace: "default", object))
  }

  private func term(_ nodes: String...) -> Value {
    ["matchExpressions": [["key": "kubernetes.io/hostname", "operator": "In", "values": Value(nodes)]]]
  }

  private func volume(for claim: VolumeClaimView) -> Value {
    let node = claim.selectedNode ?? ""
    let metadata: Value = [
      "name": Value("pvc-\(claim.uid)"), "labels": ["kubernetes.io/hostname": Value(node)],
      "annotations": ["pv.kubernetes.io/provisioned-by": claim.annotations[VolumeClaimView.provisionerKey]],
    ]
    let spec: Value = [
      "capacity": ["storage": "1"], "accessModes": ["ReadWriteOnce"], "storageClassName": "local",
      "claimRef": claim.reference, "local": ["path": Value("/data/volumes/pvc-\(claim.uid)")],
      "nodeAffinity": ["required": ["nodeSelectorTerms": [term(node)]]],
    ]
    return ["metadata": metadata, "spec": spec]
  }

  private func review(_ spec: Value, _ clients: Clients) async throws -> Bool {
    let kind = GroupVersionKind(group: "authorization.k8s.io", version: "v1", kind: "SubjectAccessReview")
    let reviews = ResourceType(kind, plural: "subjectaccessreviews", isNamespaced: false)
    return try await clients.kubelet.create(reviews, ["spec": spec])["status"]["allowed"] == true
  }

  @Test("A node reads its own pods, their claims and volumes, and no others")
  func ownObjects() async throws {
    try await withClients { clients in
      for (node, expected) in [("node-1", 200), ("node-2", 403)] {
        try await clients.admin.create(.pods, namespace: "default", pod(node, on: node))
        let claim = try await claim(node, on: node, of: "example.com/other", clients)
        try await clients.admin.create(.volumes, volume(for: claim))
        for client in [clients.kubelet, clients.agent, clients.proxy] {
          #expect(await code { try await client.get(.pods, namespace: "default", name: node) } == expected)
          #expect(await code { try await client.list(.pods, fieldSelector: "spec.nodeName=\(node)") } == expected)
          #expect(await code { try await client.get(.volumeClaims, namespace: "default", name: node) } == expected)
          #expect(await code { try await client.get(.volumes, name: "pvc-\(claim.uid)") } == expected)
        }
        let requirement: Value = ["key": "spec.nodeName", "operator": "In", "values": [Value(node)]]
        let selectors: [Value] = [["rawSelector": Value("spec.nodeName=\(node)")], ["requirements": [requirement]]]
        for selector in selectors {
          var spec: Value = ["user": "system:node:node-1", "groups": ["system:nodes"]]
          spec["resourceAttributes"] = ["verb": "watch", "resource": "pods", "fieldSelector": selector]
          #expect(try await review(spec, clients) == (expected == 200))
        }
      }
      for type: ResourceType in [.pods, .volumeClaims, .volumes, .leases] {
        #expect(await code { try await clients.kubelet.list(type) } == 403)
        #expect(try await !clients.kubelet.mayList(type))
      }
      for selector in ["spec.nodeName!=node-1", "metadata.name=node-2", "spec.serviceAccountName=default"] {
        #expect(await code { try await clients.proxy.list(.pods, fieldSelector: selector) } == 403)
      }
      #expect(await code { try await clients.proxy.list(.pods, namespace: "default") } == 403)
    }
  }

  @Test("The proxy gets of other pods only what network policies select by")
  func podsForPolicies() async throws {
    try await withClients { clients in
      let made = try await clients.admin.create(.pods, namespace: "default", pod("p", on: "node-2"))
      let status: Value = ["phase": "Running", "podIP": "10.0.0.1", "podIPs": [["ip": "10.0.0.1"]]]
      var seen = try await clients.proxy.list(.pods)["items"].elements
      var events = try await clients.proxy.watch(.pods, resourceVersion: "0", timeoutSeconds: 100).makeAsyncIterator()
      try await clients.admin.patch(
        .pods, namespace: "default", name: "p", .merge, ["status": status], subresource: "status")
      try await clients.admin.delete(.pods, namespace: "default", name: "p", graceSeconds: 0)
      reading: while let event = try await events.next() {
        switch event {
        case .added(let pod), .modified(let pod): seen.append(pod)
        case .bookmark: break
        case .deleted(let pod):
          seen.append(pod)
          break reading
        }
      }
      #expect(seen.count >= 4)
      #expect(seen.last?["status"] == status)
      let spec: Value = [
        "nodeName": "node-2", "containers": [["ports": made["spec"]["containers"].elements[0]["ports"]]],
        "initContainers": [["restartPolicy": "Always"]],
      ]
      for pod in seen {
        #expect(!String(decoding: pod.json, as: UTF8.self).contains("private"))
        #expect(pod["spec"] == spec)
        for key in ["name", "namespace", "labels", "creationTimestamp"] {
          #expect(pod["metadata"][key] == made["metadata"][key])
        }
      }
    }
  }

  @Test("The agent lists and watches only what it provisions")
  func provisionedObjects() async throws {
    try await withClients { clients in
      let own = try await claim("own", on: "node-1", clients)
      let foreign = try await claim("foreign", on: "node-2", clients)
      let driver = try await claim("driver", on: "node-1", of: "example.com/other", clients)
      for claim in [own, foreign, driver] { try await clients.admin.create(.volumes, volume(for: claim)) }
      for type: ResourceType in [.volumeClaims, .volumes] { #expect(try await clients.agent.mayList(type)) }
      #expect(names(try await clients.agent.list(.volumes)) == ["pvc-\(own.uid)"])
      let page = try Value(json: Array(await clients.agent.text("/api/v1/persistentvolumeclaims?limit=1").text.utf8))
      #expect(names(page) == ["own"])
      #expect(page["metadata"]["continue"].isEmpty)

      let watch = try await clients.agent.watch(.volumeClaims, resourceVersion: "0", timeoutSeconds: 100)
      for (name, node) in [("foreign", "node-3"), ("own", "node-2"), ("foreign", "node-1")] {
        let patch: Value = ["metadata": ["annotations": [VolumeClaimView.selectedNodeKey: Value(node)]]]
        try await clients.admin.patch(.volumeClaims, namespace: "default", name: name, .merge, patch)
      }
      var seen: [String] = []
      for try await event in watch {
        switch event {
        case .added(let claim), .modified(let claim): seen.append("+" + AnyObjectView(claim).name)
        case .deleted(let claim): seen.append("-" + AnyObjectView(claim).name)
        case .bookmark: break
        }
        if seen.count == 3 { break }
      }
      #expect(seen == ["+own", "-own", "+foreign"])
      try await clients.admin.patch(
        .volumes, name: "pvc-\(own.uid)", .merge, ["spec": ["claimRef": ["name": "gone"]]])
      for (name, expected) in [("gone", 404), ("foreign", 200), ("own", 403), ("driver", 403)] {
        #expect(await code { try await clients.agent.get(.volumeClaims, namespace: "default", name: name) } == expected)
      }
      for (claim, expected) in [(own, 200), (foreign, 403), (driver, 403)] {
        #expect(await code { try await clients.agent.delete(.volumes, name: "pvc-\(claim.uid)") } == expected)
      }
    }
  }

  @Test("A node's volume names only that node and its own directory")
  func newVolumes() async throws {
    try await withClients { clients in
      let right = volume(for: try await claim("own", on: "node-1", clients))
      var forDriver = volume(for: try await claim("driver", on: "node-1", of: "example.com/other", clients))
      forDriver["metadata"]["annotations"] = right["metadata"]["annotations"]
      let changes: [(inout Value) -> Void] = [
        { $0["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = [term("node-2")] },
        { $0["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = [term("node-1", "node-2")] },
        { $0["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"].append(term("node-2")) },
        { $0["spec"]["local"]["path"] = "/etc" },
        { $0["spec"]["local"] = forDriver["spec"]["local"] },
        { $0["spec"]["volumeMode"] = "Block" },
        { $0["spec"]["storageClassName"] = "other" },
        { $0["spec"]["claimRef"]["uid"] = "" },
        { $0["metadata"]["name"] = "other" },
        { $0["metadata"]["labels"]["kubernetes.io/hostname"] = "node-2" },
        { $0 = forDriver },
      ]
      for change in changes {
        var wrong = right
        change(&wrong)
        #expect(await code { try await clients.agent.create(.volumes, wrong) } == 403, "\(wrong)")
      }
      let made = try await clients.agent.create(.volumes, right)
      // Even if a role lets nodes update volumes, a node can't change a volume's path.
      var moved = made
      moved["spec"]["local"]["path"] = "/etc"
      let volumes = try #require(Scheme.builtIn.resource(GroupResource(group: "", resource: "persistentvolumes")))
      #expect(throws: StatusError.self) {
        try NodeRestriction.checkChange(of: moved, from: made, by: "node-1", in: volumes)
      }
    }
  }

  @Test("A node that leaves returns with its taints and labels, until an administrator deletes it")
  func leaving() async throws {
    try await withClients { clients in
      let taint: Value = ["key": "suspect", "value": "yes", "effect": "NoSchedule"]
      let cordon: Value = ["key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"]
      let notReady: Value = ["key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"]
      let plain: Value = ["metadata": ["name": "node-1"]]
      var (first, disguised) = (plain, plain)
      first["metadata"]["labels"] = ["node-restriction.kubernetes.io/trust": "low", "rack": "a"]
      first["spec"] = ["taints": [taint, cordon], "unschedulable": true, "providerID": "own"]
      disguised["metadata"]["ownerReferences"] = [["apiVersion": "v1", "kind": "Node", "name": "gone", "uid": "1"]]
      disguised["spec"] = [
        "taints": [["key": "suspect", "value": "no", "effect": "NoSchedule"]], "providerID": "other",
      ]
      try await clients.admin.create(.nodes, first)
      #expect(await code { try await clients.kubelet.delete(.nodes, name: "node-1") } == 403)
      for registration in [plain, disguised] {
        try await clients.leave.delete(.nodes, name: "node-1")
        let back = try await clients.agent.create(.nodes, registration)
        #expect(back["spec"] == ["taints": [taint, notReady], "providerID": "own"])
        #expect(back["metadata"]["labels"] == ["node-restriction.kubernetes.io/trust": "low", "rack": "a"])
        #expect(back["metadata"]["ownerReferences"].isNull)
      }
      try await clients.admin.delete(.nodes, name: "node-1")
      #expect(try await clients.agent.create(.nodes, plain)["spec"] == ["taints": [notReady]])

      try await clients.agent.patch(.nodes, name: "node-1", .merge, ["metadata": ["finalizers": ["a.test/later"]]])
      try await clients.leave.delete(.nodes, name: "node-1")
      let release: Value = ["metadata": ["finalizers": []]]
      #expect(await code { try await clients.agent.patch(.nodes, name: "node-1", .merge, release) } == 403)
    }
  }

  @Test("A node that has left can claim only its former pod CIDR, and only while that is free")
  func podCIDRAfterLeaving() async throws {
    try await withClients { clients in
      func node(_ name: String, _ range: Value) -> Value {
        ["metadata": ["name": Value(name)], "spec": ["podCIDR": range]]
      }
      let own = node("node-1", "10.244.1.0/24")
      for _ in 0..<2 {
        try await clients.agent.create(.nodes, own)
        try await clients.leave.delete(.nodes, name: "node-1")
      }
      #expect(await code { try await clients.agent.create(.nodes, node("node-1", "192.0.2.0/24")) } == 403)
      try await clients.admin.create(.nodes, node("node-2", "10.244.1.0/25"))
      #expect(await code { try await clients.agent.create(.nodes, own) } == 403)
      try await clients.agent.create(.nodes, node("node-1", ""))
      #expect(await code { try await clients.agent.patch(.nodes, name: "node-1", .merge, own) } == 403)
    }
  }

  @Test("Kubelets are open to the API server's certificate, and not to its name")
  func kubeletClient() async throws {
    try await withClients { clients in
      func mayExec(_ name: String, groups: [String] = [], credential: String? = nil) async throws -> Bool {
        var spec: Value = ["user": Value(name), "groups": Value(groups + ["system:authenticated"])]
        spec["resourceAttributes"] = ["verb": "create", "resource": "nodes", "subresource": "proxy", "name": "node-1"]
        if let credential { spec["extra"]["authentication.kubernetes.io/credential-id"] = [Value(credential)] }
        return try await review(spec, clients)
      }
      let name = ClusterPKI.nodeClientName
      #expect(try await !mayExec(name))
      #expect(try await !mayExec(name, credential: "JTI=X509SHA256=00"))
      #expect(try await !mayExec("jane", credential: "X509SHA256=00"))
      #expect(try await mayExec(name, credential: "X509SHA256=00"))

      let lines = try ClusterPKI(directory: clients.directory).ensureNodeClient().certificatePEM.split(separator: "\n")
      let bytes = try #require(Base64.decode(lines.dropFirst().dropLast().joined()))
      let subject = try #require(Authenticator.subject(of: bytes))
      #expect(try await mayExec(subject.name, groups: subject.groups))
    }
  }

  @Test("No default binding names a user or a group outside system:")
  func defaultBindings() {
    let subjects = StandardRoles.objects(in: .newest).flatMap { $0["subjects"].elements }.filter {
      $0["kind"] != "ServiceAccount"
    }
    #expect(!subjects.isEmpty)
    for subject in subjects { #expect(subject["name"].string?.hasPrefix("system:") == true) }
  }
}
