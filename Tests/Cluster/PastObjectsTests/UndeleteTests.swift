import KubeAPI
import KubeYAML
import Primitives
import Testing

@testable import PastObjects

private func object(_ kind: String, _ name: String = "a", _ rest: String = "", metadata: String = "") throws -> Value {
  let version = ["Job": "batch/v1", "Deployment": "apps/v1", "Lease": "coordination.k8s.io/v1"][kind] ?? "v1"
  let text = "{apiVersion: \(version), kind: \(kind), metadata: {name: \(name), namespace: shop, \(metadata)}, \(rest)}"
  return try YAML.parse(Array(text.replacing(", }", with: "}").utf8))
}

private func plan(_ objects: [Value]) -> UndeletePlan {
  UndeletePlan(objects.map { UndeletePlan.Candidate(object: $0) }, claims: ClaimReturns())
}

@Suite struct UndeleteTests {
  @Test func whatControllersMakeOrWhatWouldRunAgainIsLeftOutAndTheRestIsOrdered() throws {
    let owned = "ownerReferences: [{kind: ReplicaSet, controller: true}]"
    let made = plan(
      try [
        object("ResourceQuota"), object("Deployment"), object("Pod", "bare"), object("Pod", "owned", metadata: owned),
        object("Pod", "done", "status: {phase: Succeeded}"), object("Event"), object("Lease"),
        object("Service", "web", "spec: {selector: {a: b}}"), object("Endpoints", "web"), object("Endpoints", "manual"),
        object("ServiceAccount", "default"), object("ConfigMap", "kube-root-ca.crt"), object("Secret"),
        object("Job", "old", "status: {conditions: [{type: Complete, status: 'True'}]}"), object("Namespace", "shop"),
      ])
    #expect(
      made.manifests.map { "\($0["kind"].string ?? "") \(AnyObjectView($0).name)" } == [
        "Namespace shop", "Secret a", "Service web", "Deployment a", "Endpoints manual", "Pod bare", "ResourceQuota a",
      ])
    #expect(made.notes.count == 3)
    #expect(made.notes[2].hasSuffix("again: 1 ConfigMap, 1 Endpoints, 1 Pod, 1 ServiceAccount."))
    #expect(plan([try object("ServiceAccount", "default", "imagePullSecrets: [{name: x}]")]).manifests.count == 1)
  }

  @Test func aManifestKeepsWhatAClientChoseAndNothingThatTheClusterAssigned() throws {
    let chosen = #"{f:spec: {f:ports: {'k:{"port":80,"protocol":"TCP"}': {f:nodePort: {}}}}}"#
    let service = try object(
      "Service", "a",
      "spec: {clusterIP: 10.0.0.9, clusterIPs: [10.0.0.9], ports: [{port: 80, protocol: TCP, nodePort: 30080}, "
        + "{port: 81, protocol: TCP, nodePort: 31000}]}, status: {x: 1}",
      metadata: "uid: u, finalizers: [f], ownerReferences: [{uid: o}], managedFields: [{fieldsV1: \(chosen)}]")
    #expect(
      try service.manifest
        == object(
          "Service", "a", "spec: {ports: [{port: 80, protocol: TCP, nodePort: 30080}, {port: 81, protocol: TCP}]}"))
    #expect(try object("Service", "a", "spec: {clusterIP: None}").manifest["spec"]["clusterIP"] == "None")
    let token = "[{name: kube-api-access-x}]"
    let pod = try object("Pod", "a", "spec: {nodeName: n, volumes: \(token), containers: [{volumeMounts: \(token)}]}")
    #expect(pod.manifest["spec"] == ["containers": [[:]]])
    let job = try object("Job", "a", "spec: {selector: {}, template: {metadata: {labels: {controller-uid: u, a: b}}}}")
    #expect(job.manifest["spec"] == ["template": ["metadata": ["labels": ["a": "b"]]]])
  }

  @Test func ofWhatWasTerminatingOnlyAClaimComesBackAndTheRestIsNamed() throws {
    let made = plan(
      try ["ConfigMap", "PersistentVolumeClaim"].map { try object($0, metadata: "deletionTimestamp: t") })
    #expect(made.manifests.map { $0["kind"] } == ["PersistentVolumeClaim"])
    #expect(made.notes == ["ConfigMap shop/a was already being deleted, and is left out. To get it, name it."])
  }

  @Test func whatATeardownHadDoneIsLeftOutOrNamed() throws {
    let made = plan(
      try [
        object("Job", "wipe", metadata: "annotations: {helm.sh/hook: 'pre-delete, post-delete'}"),
        object("Secret", metadata: "annotations: {helm.sh/hook: 'pre-install,pre-delete'}"),
        object("Deployment", "web", "spec: {replicas: 0}"),
      ])
    #expect(made.manifests.map { $0["kind"] } == ["Secret", "Deployment"])
    #expect(made.notes.count == 2 && made.notes[1].contains("scaled to 0"), "\(made.notes)")
  }

  @Test func aNamespaceThatTakesNoObjectsIsNamed() throws {
    let undeletion = Undeletion([PastObject(key: "/registry/secrets/shop/a", object: try object("Secret"))])
    func notes(_ namespace: Value?) throws -> [String] {
      let present = namespace.map { ["/registry/namespaces/shop": $0] } ?? [:]
      return try undeletion.plan(beside: present, claims: ClaimReturns(), flags: "").notes
    }
    #expect(try notes(.none) == ["The namespace shop doesn't exist: create it, or undelete it, before you apply this."])
    #expect(try notes(object("Namespace", "shop")).isEmpty)
    #expect(try notes(object("Namespace", "shop", metadata: "deletionTimestamp: t"))[0].contains("still being deleted"))
  }

  @Test func claimsAndSecretsComeBackAlthoughAnOperatorOwnedThem() throws {
    let owned = "ownerReferences: [{kind: Database, name: d, controller: true}]"
    let made = plan(try ["Secret", "PersistentVolumeClaim", "ConfigMap"].map { try object($0, metadata: owned) })
    #expect(made.manifests.map { $0["kind"] } == ["Secret", "PersistentVolumeClaim"])
  }

  @Test func aDeletionCountsFromItsBeginning() throws {
    var deletions = Deletions()
    let versions: [Value?] = try [
      object("Namespace", "shop", "n: 1"), object("Namespace", "shop", "n: 2", metadata: "deletionTimestamp: t"), .none,
      object("Namespace", "shop", "n: 3"),
    ]
    for (revision, version) in zip(Int64(1)..., versions) {
      deletions.add(ClusterPast.Change(key: "k", object: version, revision: revision, time: nil, isExact: true))
    }
    #expect(deletions.last["k"]?.revision == 2 && deletions.last["k"]?.object == versions[0])
  }
}

@Suite struct QueryTests {
  @Test(arguments: [
    ("deploy/web cm/a", ["/registry/deployments/shop/", "/registry/configmaps/shop/"]),
    ("Deployments.apps,svc web", ["/registry/deployments/shop/", "/registry/services/specs/shop/"]),
    ("no", ["/registry/minions/"]),
  ])
  func kindsAreNamedAsForKubectl(line: String, prefixes: [String]) throws {
    let query = try ObjectQuery(line.split(separator: " ").map(String.init), namespace: "shop", selector: nil)
    #expect(try query.resolve(definitions: []).map(\.prefix) == prefixes)
  }

  @Test func mixedFormsAndUnknownKindsAreRefused() {
    #expect(throws: UsageFailure.self) { try ObjectQuery(["cm/a", "b"], namespace: nil, selector: nil) }
    #expect(throws: StartFailure.self) {
      try ObjectQuery(["cows"], namespace: nil, selector: nil).resolve(definitions: [])
    }
  }

  @Test func aDifferenceHasTwoLinesOfContext() {
    let old = (1...12).map(String.init)
    let lines = ObjectVersions.Version.difference(old, ["x"] + old.dropFirst().dropLast())
    #expect(lines == ["- 1", "+ x", "  2", "  3", "  ...", "  10", "  11", "- 12"])
  }

  @Test func aWriteWithinTheSameSecondIsAttributedToTheOwnerOfWhatChanged() throws {
    let managers =
      "managedFields: [{manager: a, time: t, fieldsV1: {f:spec: {f:x: {}}}}, "
      + "{manager: b, time: t, fieldsV1: {f:status: {}}}]"
    let (old, new) = try (
      object("Pod", "a", "status: 1", metadata: managers), object("Pod", "a", "status: 2", metadata: managers)
    )
    #expect(ObjectVersions.Version.managers(of: new, after: old) == ["b"])
  }

  @Test(arguments: [("True", 1), ("False", 0)])
  func onlyAnAutoscalersZeroComesBackWithAReplica(isScaledToZero: String, replicas: Int) {
    let metadata: Value = ["name": "worker", "namespace": "shop"]
    let workload: Value = [
      "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": ["replicas": 0],
    ]
    let autoscaler: Value = [
      "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata,
      "spec": ["scaleTargetRef": ["kind": "Deployment", "name": "worker"]],
      "status": ["conditions": [["type": "ScaledToZero", "status": Value(isScaledToZero)]]],
    ]
    let candidates = [workload, autoscaler].map { UndeletePlan.Candidate(object: $0) }
    let manifests = UndeletePlan(candidates, claims: ClaimReturns()).manifests
    #expect(manifests.first { $0["kind"] == "Deployment" }?["spec"]["replicas"].int == replicas)
  }
}
