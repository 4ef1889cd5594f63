import Controllers
import KubeAPI
import KubeClient
import Logging
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

/// Admission and authorization that differ between versions. The cases of one version share a server.
@Suite("Access by version", .timeLimit(.minutes(3)), .needs("curl"))
struct VersionedAccessTests {
  @Test(arguments: [KubernetesVersion.v134, .v136])
  func cases(version: KubernetesVersion) async throws {
    let (folder, lines) = (TemporaryDirectory(), AuditLines())
    let policy = try folder.write(
      "policy",
      "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, users: [system:serviceaccount:default:default]}]}"
    )
    try await ServerFixture.with(audit: .init(policyFile: policy) { lines.append($0) }, version: version) {
      server, admin in
      let cases = Cases(server: server, admin: admin, isNew: version == .v136)
      let token = try await cases.binding()
      try await cases.webSockets(token)
      try await cases.impersonation(token)
      try await cases.claimStatus(server.client(token: token))
      try await cases.nodesAndDevices()
      guard cases.isNew else { return }
      try await cases.resize()
      try await cases.quota()
      try await cases.statusPages()
      try await waitFor("the audit log names the constraint") {
        lines.events.contains {
          $0["authenticationMetadata"]["impersonationConstraint"] == "impersonate:associated-node"
        }
      }
    }
    withExtendedLifetime(folder) {}
  }
}

private struct Cases {
  let server: ServerFixture
  let admin: APIClient
  let isNew: Bool

  private func refusal(_ request: () async throws -> Value) async throws -> String {
    try await statusOfRefusal(request)?.message ?? ""
  }

  /// Gives the default service account a right.
  private func grant(_ verb: String, _ resource: String, in group: String = "", names: [String] = []) async throws {
    let rbac = "/apis/rbac.authorization.k8s.io/v1/"
    let rule: Value = [
      "verbs": Value([verb]), "apiGroups": Value([group]), "resources": Value([resource]),
      "resourceNames": Value(names),
    ]
    let name = verb + resource.filter(\.isLetter) + names.joined()
    try await server.post(
      rbac + "clusterroles",
      #"{"metadata":{"name":"\#(name)"},"rules":[\#(String(decoding: rule.json, as: UTF8.self))]}"#)
    try await server.post(
      rbac + "clusterrolebindings",
      """
      {"metadata":{"name":"\(name)"},"roleRef":{"kind":"ClusterRole","name":"\(name)"},
       "subjects":[{"kind":"ServiceAccount","namespace":"default","name":"default"}]}
      """)
    _ = try await admin.list(.nodes)
  }

  @discardableResult
  private func makePod(_ name: Value, _ spec: Value = [:], limits: Value = [:]) async throws -> Value {
    var spec = spec
    spec["containers"] = [["name": "main", "image": "i", "resources": ["limits": limits]]]
    return try await admin.create(.pods, namespace: "default", ["metadata": ["name": name], "spec": spec])
  }

  @discardableResult
  private func makeClaim(_ metadata: Value, of className: Value = "gpu") async throws -> Value {
    let request: Value = ["name": "r", "exactly": ["deviceClassName": className]]
    return try await admin.create(
      .resourceClaims, namespace: "default", ["metadata": metadata, "spec": ["devices": ["requests": [request]]]])
  }

  /// - Returns: the token of a pod on node-1.
  func binding() async throws -> String {
    let zone = "topology.kubernetes.io/zone"
    try await admin.create(.nodes, ["metadata": ["name": "node-1", "labels": [zone: "a", "other": "b"]]])
    try await makePod("p", ["resourceClaims": [["name": "c", "resourceClaimTemplateName": "t"]]])
    try await admin.patch(
      .pods, namespace: "default", name: "p", .merge, ["status": ["nominatedNodeName": "n"]], subresource: "status")
    _ = try await admin.list(.nodes)
    try await admin.create(
      .pods, namespace: "default", ["metadata": ["name": "p"], "target": ["name": "node-1"]], name: "p",
      subresource: "binding")
    let bound = try await admin.get(.pods, namespace: "default", name: "p")
    #expect(bound["status"].has("nominatedNodeName") != isNew)
    for pod in [bound, try await makePod("placed", ["nodeName": "node-1"])] {
      #expect(pod["metadata"]["labels"] == (isNew ? [zone: "a"] : .null))
    }
    let request: Value = ["spec": ["boundObjectRef": ["apiVersion": "v1", "kind": "Pod", "name": "p"]]]
    return try await admin.create(
      .serviceAccounts, namespace: "default", request, name: "default", subresource: "token")["status"]["token"].string
      ?? ""
  }

  func webSockets(_ token: String) async throws {
    let (client, path) = (try server.client(token: token), "/api/v1/namespaces/default/pods/p/exec")
    try await grant("get", "pods/exec")
    #expect(try await client.text(path).status == (isNew ? 403 : 400))
    try await grant("create", "pods/exec")
    #expect(try await client.text(path).text.contains("at least 1 of stdin"))
  }

  func impersonation(_ token: String) async throws {
    func allows(_ path: String, as user: String, group: String = "") async throws -> Bool {
      let headers =
        "-H 'Authorization: Bearer \(token)' -H 'Impersonate-User: \(user)' -H 'Impersonate-Group: \(group)'"
      return try await server.ask("/api/v1/" + path, headers, isAdmin: false).status == 200
    }
    let (group, scheduler) = ("authentication.k8s.io", "system:kube-scheduler")
    try await grant("impersonate:user-info", "users", in: group, names: [scheduler])
    try await grant("impersonate-on:user-info:list", "pods")
    #expect(try await allows("pods", as: scheduler) == isNew)
    guard isNew else { return }
    #expect(try await !allows("nodes", as: scheduler))
    #expect(try await !allows("pods", as: "system:kube-controller-manager"))
    #expect(try await !allows("pods", as: scheduler, group: "team"))
    try await grant("impersonate:user-info", "groups", in: group)
    #expect(try await allows("pods", as: scheduler, group: "team"))
    #expect(try await !allows("pods", as: scheduler, group: "system:masters"))
    try await grant("impersonate:user-info", "users", in: group, names: ["system:kube-controller-manager"])
    for (verb, status) in [("get", 403), ("create", 404)] {
      try await grant("impersonate-on:user-info:" + verb, "pods/attach")
      let headers = "-H 'Authorization: Bearer \(token)' -H 'Impersonate-User: system:kube-controller-manager'"
      #expect(
        try await server.ask("/api/v1/namespaces/default/pods/none/attach", headers, isAdmin: false).status == status)
    }
    try await grant("impersonate:associated-node", "nodes", in: group)
    try await grant("impersonate-on:associated-node:list", "services")
    #expect(try await allows("services", as: "system:node:node-1"))
    #expect(try await !allows("services", as: "system:node:node-2"))
    #expect(try await !allows("services", as: "system:node:node-1", group: "team"))
  }

  func claimStatus(_ driver: APIClient) async throws {
    func write(_ status: Value, to name: String, by client: APIClient) async throws -> String {
      try await refusal {
        try await client.patch(
          .resourceClaims, namespace: "default", name: name, .merge, ["status": status], subresource: "status")
      }
    }
    try await grant("patch", "resourceclaims/status", in: "resource.k8s.io")
    try await grant("associated-node:patch", "resourceclaims/driver", in: "resource.k8s.io", names: ["a.io"])
    for (name, node, vendor) in [("own", "node-1", "a.io"), ("far", "node-2", "a.io"), ("other", "node-1", "b.io")] {
      try await makeClaim(["name": Value(name)], of: "nic")
      let device: Value = ["driver": Value(vendor), "pool": "p", "device": "d"]
      func allocation(isAdmin: Bool = false) -> Value {
        var result = device
        (result["request"], result["adminAccess"]) = ("r", isAdmin ? true : .null)
        let term: Value = ["matchFields": [["key": "metadata.name", "operator": "In", "values": Value([node])]]]
        return ["allocation": ["devices": ["results": [result]], "nodeSelector": ["nodeSelectorTerms": [term]]]]
      }
      #expect(try await write(allocation(isAdmin: true), to: name, by: admin).contains("admin access to devices"))
      #expect(try await write(allocation(), to: name, by: driver).contains("resourceclaims/binding") == isNew)
      #expect(try await write(allocation(), to: name, by: server.client(of: "scheduler.kubeconfig")) == "")
      let text = try await write(["devices": [device]], to: name, by: driver)
      #expect(isNew && name != "own" ? text.contains("resourceclaims/driver") : text.isEmpty, "\(text)")
      #expect(text.isEmpty || text.contains(" is forbidden: User "), "\(text)")
    }
  }

  func nodesAndDevices() async throws {
    let node = try server.client(of: "node-node-1.kubeconfig")
    func name(_ claims: Value, by client: APIClient) async throws -> Value {
      var status: Value = [:]
      status.set("resourceClaimStatuses", to: claims)
      return try await client.patch(
        .pods, namespace: "default", name: "p", .merge, ["status": status], subresource: "status")
    }
    let claims: Value = [["name": "c", "resourceClaimName": "own"]]
    #expect(try await refusal { try await name(claims, by: node) }.hasSuffix("cannot update resource claim statuses"))
    _ = try await name(claims, by: admin)
    #expect(try await name(.null, by: node)["status"]["resourceClaimStatuses"] == claims)
    _ = try await node.get(.resourceClaims, namespace: "default", name: "own")
    #expect(
      try await refusal { try await node.get(.resourceClaims, namespace: "default", name: "far") }.contains(
        "no relationship"))
    func slice(_ name: Value) -> Value {
      [
        "metadata": ["name": name],
        "spec": [
          "nodeName": name, "driver": "a.io", "pool": ["name": name, "generation": 1, "resourceSliceCount": 1],
        ],
      ]
    }
    var own = try await node.update(.resourceSlices, node.create(.resourceSlices, slice("node-1")))
    own["spec"]["nodeName"] = "node-2"
    #expect(try await refusal { try await node.update(.resourceSlices, own) }.contains("immutable"))
    #expect(try await refusal { try await node.create(.resourceSlices, slice("node-2")) }.contains("the same NodeName"))
    let foreign = try await admin.create(.resourceSlices, slice("node-2"))
    #expect(try await refusal { try await node.update(.resourceSlices, foreign) }.contains("no relationship"))
  }

  func resize() async throws {
    let feature = "InPlacePodLevelResourcesVerticalScaling"
    try await makePod("sized", ["nodeName": "node-1", "resources": ["limits": ["cpu": "1"]]])
    try await makePod("stranded", ["nodeName": "gone", "resources": ["limits": ["cpu": "1"]]])
    var name: String = "sized"
    func resize() async throws -> Value {
      try await admin.patch(
        .pods, namespace: "default", name: name, .merge, ["spec": ["resources": ["limits": ["cpu": "2"]]]],
        subresource: "resize")
    }
    #expect(try await refusal(resize).contains("requires features \(feature) which"))
    try await admin.patch(
      .nodes, name: "node-1", .merge,
      ["status": ["declaredFeatures": Value([feature]), "allocatable": ["cpu": "500m"]]], subresource: "status")
    _ = try await admin.list(.nodes)
    #expect(try await refusal(resize).hasSuffix("cpu, requested: 1000, allocatable: 500"))
    try await admin.patch(
      .nodes, name: "node-1", .merge, ["status": ["allocatable": ["cpu": "1"]]], subresource: "status")
    _ = try await admin.list(.nodes)
    #expect(try await refusal(resize) == "")
    name = "stranded"
    #expect(try await refusal(resize).hasSuffix("node \"gone\" not found"))
  }

  func quota() async throws {
    let names = ["requests.a.io/gpu", "requests.deviceclass.resource.kubernetes.io/gpu"]
    func used() async throws -> [Value] {
      let quota = try await admin.get(.resourceQuotas, namespace: "default", name: "q")
      return names.map { quota["status"]["used"][$0] }
    }
    try await admin.create(.deviceClasses, ["metadata": ["name": "gpu"], "spec": ["extendedResourceName": "a.io/gpu"]])
    try await makeClaim(["name": "plain"])
    try await admin.create(
      .resourceQuotas, namespace: "default",
      ["metadata": ["name": "q"], "spec": ["hard": [names[0]: "2", names[1]: "9"]]])
    _ = try await admin.list(.resourceQuotas)
    let pod = try await makePod("gpu", limits: ["a.io/gpu": "1"])
    #expect(try await used() == ["2", "1"])
    let owner: Value = [
      "apiVersion": "v1", "kind": "Pod", "name": "gpu", "uid": pod["metadata"]["uid"], "controller": true,
    ]
    let metadata: Value = [
      "generateName": "gpu-", "annotations": [ResourceClaimView.extendedResourceKey: "true"],
      "ownerReferences": [owner], "labels": ["paid": "true"],
    ]
    try await makeClaim(metadata)
    #expect(try await used() == ["2", "2"])
    #expect(try await refusal { try await makeClaim(metadata) }.contains("exceeded quota"))
    let paid: String = AnyObjectView(try await admin.list(.resourceClaims, labelSelector: "paid")["items"][0]).name
    for key in ["annotations", "ownerReferences"] {
      let patch: Value = try Value(json: Array(#"{"metadata": {"\#(key)": null}}"#.utf8))
      let why = try await refusal {
        try await admin.patch(.resourceClaims, namespace: "default", name: paid, .merge, patch)
      }
      #expect(why.contains("exceeded quota"))
    }
    try await admin.delete(.resourceClaims, namespace: "default", name: "plain")
    #expect(try await used() == ["1", "1"])

    var log = Logger(label: "test")
    log.logLevel = .critical
    admin.servedVersion.current = .newest
    let manager = ControllerManager(client: admin, identity: "test", rootCertificates: "none", log: log)
    let running = Task { await manager.run() }
    defer { running.cancel() }
    try await makeClaim(["name": "late"], of: "late")
    try await admin.create(
      .deviceClasses, ["metadata": ["name": "late"], "spec": ["extendedResourceName": "a.io/gpu"]])
    try await waitFor("the claim of a new class counts") { try await used() == ["2", "1"] }
    try await admin.delete(.pods, namespace: "default", name: "gpu")
    try await waitFor("the pod's claim is released") { try await used() == ["1", "0"] }
  }

  func statusPages() async throws {
    StatusPages.noteStart(flags: ["token": "abc", "server": "https://ann:pw@host", "token-file": "/t"])
    #expect(try await server.ask("/flagz").text.hasSuffix("\nserver=CLASSIFIED\ntoken=CLASSIFIED\ntoken-file=/t\n"))
    #expect(try await server.ask("/flagz", isAdmin: false).status == 403)
    #expect(try await admin.text("/statusz").status == 406)
    let page = try await server.ask("/statusz", "-H 'Accept: application/json;v=v1beta1;g=config.k8s.io;as=Statusz'")
    #expect(try Value(json: page.body)["emulationVersion"] == "1.36")
  }
}
