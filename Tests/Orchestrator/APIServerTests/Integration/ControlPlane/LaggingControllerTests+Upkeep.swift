import KubeAPI
import TestKit
import Testing

@testable import Controllers
@testable import KubeClient

extension LaggingControllerTests {
  @discardableResult
  private func add(_ type: ResourceType, _ json: String, owner: Value = nil, _ api: APIClient) async throws -> Value {
    var object = try Value(json: json)
    if !owner.isNull { object["metadata"]["ownerReferences"] = [OwnerReference(controller: owner).value] }
    return try await api.create(type, namespace: "default", object)
  }

  @Test("collects by a dependent's own finalizer, though the dependent is ahead of the cache")
  func ownFinalizers() async throws {
    try await withContext { context, api in
      let top = try await add(.secrets, #"{"metadata": {"name": "top"}}"#, api)
      var cached: [Value] = []
      for finalizer in ["orphan", "foregroundDeletion", "a.test/other"] {
        let text = #"{"metadata": {"name": "m\#(cached.count)", "finalizers": ["\#(finalizer)"]}}"#
        cached.append(try await add(.configMaps, text, owner: top, api))
        try await api.patch(
          .configMaps, namespace: "default", name: "m\(cached.count - 1)", .merge, ["data": ["a": ""]])
      }
      try await api.delete(.secrets, namespace: "default", name: "top")
      let collector = collector(context, caching: cached)
      try await run([collector.runInformers, collector.run]) {
        try await api.listMetadata(.configMaps, namespace: "default").count(where: \.isBeingDeleted) == 3
      }
      let finalizers = try await api.listMetadata(.configMaps, namespace: "default").flatMap(\.finalizers)
      #expect(finalizers == ["orphan", "foregroundDeletion", "a.test/other"])
    }
  }

  @Test("collects neither an adopted object, nor the dependent of an owner that has turned to orphaning")
  func changedMinds() async throws {
    try await withContext { context, api in
      let owner = try await add(.configMaps, #"{"metadata": {"name": "owner"}}"#, api)
      let gone = try await add(.secrets, #"{"metadata": {"name": "gone"}}"#, api)
      var cached = [try await add(.configMaps, #"{"metadata": {"name": "a"}}"#, owner: owner, api)]
      cached.append(try await add(.configMaps, #"{"metadata": {"name": "b"}}"#, owner: gone, api))
      cached.append(try await api.delete(.configMaps, namespace: "default", name: "owner", propagation: "Foreground"))
      cached.append(try await add(.configMaps, #"{"metadata": {"name": "z"}}"#, owner: gone, api))
      try await api.delete(.configMaps, namespace: "default", name: "owner", propagation: "Orphan")
      let adoption: Value = ["metadata": ["ownerReferences": [OwnerReference(controller: cached[0]).value]]]
      try await api.patch(.configMaps, namespace: "default", name: "b", .merge, adoption)
      try await api.delete(.secrets, namespace: "default", name: "gone")
      let collector = collector(context, caching: cached)
      try await run([collector.runInformers, collector.run]) {
        try await api.find(.configMaps, namespace: "default", name: "z") == nil
      }
      #expect(try await api.listMetadata(.configMaps, namespace: "default").map(\.name) == ["a", "b", "owner"])
    }
  }

  @Test("deletes dependents that don't block, though another finalizer then holds their owner")
  func heldOwner() async throws {
    try await withContext { context, api in
      let owner = try await add(.configMaps, #"{"metadata": {"name": "z", "finalizers": ["a.test/b"]}}"#, api)
      var metadata: Value = ["name": "a", "ownerReferences": [OwnerReference(controller: owner).value]]
      metadata["ownerReferences"][0]["blockOwnerDeletion"] = false
      let dependent = try await api.create(.configMaps, namespace: "default", ["metadata": metadata])
      let collector = collector(context, caching: [owner, dependent])
      let deleted = try await api.delete(.configMaps, namespace: "default", name: "z", propagation: "Foreground")
      context.informer(.configMaps).replaceAll(by: [deleted, dependent])
      try await run([collector.runInformers, collector.run]) {
        try await api.listMetadata(.configMaps, namespace: "default").map(\.finalizers) == [["a.test/b"]]
      }
    }
  }

  private func collector(_ context: ControllerContext, caching maps: [Value]) -> GarbageCollector {
    for type in [ResourceType.customResourceDefinitions, .namespaces, .configMaps] {
      context.informer(type).replaceAll(by: [])
    }
    let collector = GarbageCollector(context)
    context.informer(.configMaps).replaceAll(by: maps)
    return collector
  }

  @Test("repairs kube-root-ca.crt without touching its labels, and clears up after tokens")
  func accounts() async throws {
    try await withContext { plain, api in
      let context = ControllerContext(client: api, rootCertificates: "new", log: plain.log)
      let work = [RootCertificateController(context).run, TokenSecretController(context).run]
      func token(of account: String) -> String {
        """
        {"metadata": {"name": "\(account)", "annotations": {"kubernetes.io/service-account.name": "\(account)"}},
          "type": "kubernetes.io/service-account-token", "immutable": true}
        """
      }
      let map = try await add(.configMaps, #"{"metadata": {"name": "kube-root-ca.crt", "labels": {"a": "b"}}}"#, api)
      let account = #"{"metadata": {"name": "ci"}, "secrets": [{"name": "ci"}, {"name": "other"}]}"#
      context.informer(.serviceAccounts).replaceAll(by: [try await add(.serviceAccounts, account, api)])
      context.informer(.configMaps).replaceAll(by: [map])
      context.informer(.namespaces).replaceAll(by: [try await api.get(.namespaces, name: "default")])
      for name in ["ci", "absent"] {
        context.informer(.secrets).replaceAll(by: [try await add(.secrets, token(of: name), api)])
      }
      try await api.delete(.secrets, namespace: "default", name: "ci")
      try await run(work) {
        let map = try await api.get(.configMaps, namespace: "default", name: "kube-root-ca.crt")
        let listed = try await api.get(.serviceAccounts, namespace: "default", name: "ci")["secrets"]
        return try await api.listMetadata(.secrets, namespace: "default").isEmpty && listed == [["name": "other"]]
          && map["data"]["ca.crt"] == "new" && map["metadata"]["labels"]["a"] == "b"
      }
    }
  }

  @Test("gives back a stuck pod's share of a quota exactly once")
  func stuckPod() async throws {
    try await withContext { context, api in
      let controller = ResourceQuotaController(context)
      let text = #"{"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1", "count/pods": "9"}}}"#
      context.informer(.resourceQuotas).replaceAll(by: [try await add(.resourceQuotas, text, api)])
      func used() async throws -> [Value] {
        let used = try await api.get(.resourceQuotas, namespace: "default", name: "q")["status"]["used"]
        return [used["pods"], used["count/pods"]]
      }
      try await api.create(.pods, namespace: "default", pod(["name": "old", "finalizers": ["a.test/b"]], node: "lost"))
      try await api.delete(.pods, namespace: "default", name: "old", graceSeconds: 0)
      try await run([controller.run]) { try await used() == ["0", "1"] }
      try await api.create(.pods, namespace: "default", pod(["name": "new"]))
      try await api.patch(.pods, namespace: "default", name: "old", .merge, ["metadata": ["finalizers": []]])
      #expect(try await used() == ["1", "1"])
    }
  }

  @Test("makes a pod's ResourceClaim again after a user has deleted it")
  func deletedDeviceClaim() async throws {
    try await withContext { context, api in
      try await add(.resourceClaimTemplates, #"{"metadata": {"name": "t"}, "spec": {"spec": {}}}"#, api)
      var waiting = pod(["name": "p"])
      waiting["spec"]["resourceClaims"] = [["name": "gpu", "resourceClaimTemplateName": "t"]]
      waiting = try await api.create(.pods, namespace: "default", waiting)
      waiting["status"]["resourceClaimStatuses"] = [["name": "gpu", "resourceClaimName": "deleted"]]
      context.informer(.resourceClaims).replaceAll(by: [])
      let controller = PodClaimController(context, DeviceCaches(GarbageCollector(context)))
      context.informer(.pods).replaceAll(by: [try await api.update(.pods, waiting, subresource: "status")])
      try await run([controller.run]) {
        let names = PodView(try await api.get(.pods, namespace: "default", name: "p")).resourceClaimNames
        return try await api.listMetadata(.resourceClaims).map(\.name) == Array(names)
      }
    }
  }
}
