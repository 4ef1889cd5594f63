import KubeAPI
import KubeKinds
import KubeSchema
import Testing

@testable import RequestHandlers

/// What of a request decides whether a webhook is asked, in which version, and what becomes of its answer.
@Suite("An admission webhook")
struct WebhookMatchingTests {
  private static let core = GroupVersion(group: "", version: "v1")
  private static let scaling = GroupVersion(group: "autoscaling", version: "v1")

  private static func resource(_ groupVersion: GroupVersion, _ plural: String) throws -> ResourceDefinition {
    try #require(Scheme.builtIn.resource(groupVersion, plural))
  }

  private static func webhook(_ more: Value = [:], rule: Value = [:]) -> AdmissionWebhook {
    var rule = rule
    for field in ["operations", "apiGroups", "apiVersions", "resources"] { rule.setDefault(field, to: ["*"]) }
    var webhook: Value = [
      "name": "test.example.com", "rules": [rule], "sideEffects": "None", "namespaceSelector": [:],
      "objectSelector": [:], "clientConfig": ["url": "https://127.0.0.1"],
    ]
    for member in more.members { webhook[member.key] = member.value }
    return AdmissionWebhook(webhook)
  }

  private static func request(
    _ operation: AdmissionRequest.Operation = .create, of resource: ResourceDefinition, _ object: Value = .null,
    old: Value = .null, subresource: String = ""
  ) -> AdmissionRequest {
    AdmissionRequest(
      operation: operation, resource: resource, subresource: subresource, namespace: "default", name: "web",
      object: object, old: old, user: UserInfo(name: "jane", groups: ["system:authenticated"]))
  }

  // MARK: Rules

  @Test(
    "is asked about what its rules name",
    arguments: [
      ([:], "", true), ([:], "status", false),
      (["resources": ["pods"]], "", true), (["resources": ["pods"]], "status", false),
      (["resources": ["pods/status"]], "status", true), (["resources": ["pods/status"]], "", false),
      (["resources": ["pods/*"]], "exec", true), (["resources": ["*/*"]], "status", true),
      (["resources": ["*/scale"]], "status", false), (["resources": ["services"]], "", false),
      (["operations": ["CREATE"]], "", true), (["operations": ["UPDATE", "DELETE"]], "", false),
      (["apiGroups": ["apps"]], "", false), (["apiGroups": ["apps", ""]], "", true),
      (["apiVersions": ["v2"]], "", false), (["scope": "Namespaced"], "", true), (["scope": "Cluster"], "", false),
    ] as [(Value, String, Bool)])
  func rules(_ rule: Value, _ subresource: String, _ isAsked: Bool) throws {
    let pods = try Self.resource(Self.core, "pods")
    let version = Self.webhook(rule: rule).filter.version(for: .create, of: [pods], subresource: subresource)
    #expect((version != nil) == isAsked)
  }

  @Test("gets an object in the version that it knows, unless it wants exact matches only")
  func versions() throws {
    let first = try Self.resource(Self.scaling, "horizontalpodautoscalers")
    let second = try Self.resource(GroupVersion(group: "autoscaling", version: "v2"), "horizontalpodautoscalers")
    let rule: Value = ["apiGroups": ["autoscaling"], "apiVersions": ["v1"]]
    func version(_ policy: Value) -> String? {
      Self.webhook(["matchPolicy": policy], rule: rule)
        .filter.version(for: .update, of: [second, first], subresource: "")?.kind.version
    }
    #expect(version("Equivalent") == "v1")
    #expect(version("Exact") == nil)
  }

  @Test("selects by the labels of the object, as it was or as it will be")
  func labels() throws {
    let pods = try Self.resource(Self.core, "pods")
    let webhook = Self.webhook(["objectSelector": ["matchLabels": ["a": "1"]]])
    let (with, without): (Value, Value) = (["metadata": ["labels": ["a": "1"]]], ["metadata": ["name": "web"]])
    #expect(webhook.filter.selects(Self.request(of: pods, with)))
    #expect(!webhook.filter.selects(Self.request(of: pods, without)))
    #expect(webhook.filter.selects(Self.request(.update, of: pods, without, old: with)))
    #expect(webhook.filter.selects(Self.request(.delete, of: pods, old: with)))
    // What has no labels isn't selected by their absence either.
    let others = Self.webhook(["objectSelector": ["matchExpressions": [["key": "a", "operator": "DoesNotExist"]]]])
    #expect(others.filter.selects(Self.request(of: pods, without)))
    #expect(!others.filter.selects(Self.request(.connect, of: pods, ["kind": "PodExecOptions"])))
  }

  @Test("is asked again only about changes that came after it")
  func reinvocation() {
    let (eager, other) = (Self.webhook(["name": "a", "reinvocationPolicy": "IfNeeded"]), Self.webhook())
    var repetition = Reinvocation()
    repetition.noteChange()
    repetition.noteAsked(eager)
    repetition.noteAsked(other)
    #expect(repetition.hasChange)
    #expect(repetition.due.isEmpty)
    repetition.noteChange()
    repetition.noteChange()
    #expect(repetition.due.map(\.name) == ["a"])
  }

  // MARK: Questions

  @Test("is told who wants what, and in which version it was wanted")
  func question() throws {
    let first = try Self.resource(Self.scaling, "horizontalpodautoscalers")
    let second = try Self.resource(GroupVersion(group: "autoscaling", version: "v2"), "horizontalpodautoscalers")
    let object: Value = [
      "kind": "HorizontalPodAutoscaler", "apiVersion": "autoscaling/v1", "metadata": ["name": "web"],
      "spec": ["maxReplicas": 3, "targetCPUUtilizationPercentage": 80],
    ]
    let review = Self.request(of: first, object).review(uid: "1", in: second)
    #expect(review["kind"] == "AdmissionReview")
    #expect(review["apiVersion"] == "admission.k8s.io/v1")
    let request = review["request"]
    #expect(request["uid"] == "1")
    #expect(request["kind"] == ["group": "autoscaling", "version": "v2", "kind": "HorizontalPodAutoscaler"])
    #expect(request["requestKind"]["version"] == "v1")
    #expect(
      request["resource"] == ["group": "autoscaling", "version": "v2", "resource": "horizontalpodautoscalers"])
    #expect(request["requestResource"]["version"] == "v1")
    #expect(!request.has("subResource"))
    #expect(request["name"] == "web")
    #expect(request["namespace"] == "default")
    #expect(request["operation"] == "CREATE")
    #expect(request["userInfo"] == ["username": "jane", "groups": ["system:authenticated"]])
    #expect(request["object"]["apiVersion"] == "autoscaling/v2")
    #expect(request["object"]["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 80)
    #expect(request.has("oldObject") && request["oldObject"].isNull)
    #expect(request["dryRun"] == false)
  }

  @Test("is shown a subresource as what it is")
  func subresources() throws {
    let pods = try Self.resource(Self.core, "pods")
    let binding: Value = ["kind": "Binding", "apiVersion": "v1", "target": ["name": "node-1"]]
    let request = Self.request(of: pods, binding, subresource: "binding").review(uid: "1", in: pods)["request"]
    #expect(request["kind"] == ["group": "", "version": "v1", "kind": "Binding"])
    #expect(request["resource"] == ["group": "", "version": "v1", "resource": "pods"])
    #expect(request["subResource"] == "binding")
    #expect(request["object"] == binding)
  }

  // MARK: Changes

  @Test("changes an object, which gets its defaults again and loses what its kind doesn't know")
  func patches() throws {
    let pods = try Self.resource(Self.core, "pods")
    var object: Value = [
      "kind": "Pod", "apiVersion": "v1", "metadata": ["name": "web"],
      "spec": ["containers": [["name": "a", "image": "x:1"]]],
    ]
    pods.applyDefaults(&object)
    var request = Self.request(of: pods, object)
    #expect(try !request.apply([], by: "test", in: pods))
    #expect(try !request.apply([["op": "add", "path": "/spec/wings", "value": 2]], by: "test", in: pods))
    #expect(request.object == object)
    let sidecar: Value = ["op": "add", "path": "/spec/containers/-", "value": ["name": "b", "image": "y"]]
    #expect(try request.apply([sidecar], by: "test", in: pods))
    #expect(request.object["spec"]["containers"][1]["imagePullPolicy"] == "Always")
  }

  @Test("changes an object in the version that it knows, and the client gets its own back")
  func foreignPatches() throws {
    let first = try Self.resource(Self.scaling, "horizontalpodautoscalers")
    let second = try Self.resource(GroupVersion(group: "autoscaling", version: "v2"), "horizontalpodautoscalers")
    let object: Value = [
      "kind": "HorizontalPodAutoscaler", "apiVersion": "autoscaling/v1", "metadata": ["name": "web"],
      "spec": ["maxReplicas": 3, "scaleTargetRef": ["kind": "Deployment", "name": "web"]],
    ]
    var request = Self.request(of: first, object)
    #expect(try request.apply([["op": "replace", "path": "/spec/maxReplicas", "value": 5]], by: "test", in: second))
    #expect(request.object["apiVersion"] == "autoscaling/v1")
    #expect(request.object["spec"]["maxReplicas"] == 5)
  }

  @Test("can't change what doesn't fit, or what is no object")
  func wrongPatches() throws {
    let pods = try Self.resource(Self.core, "pods")
    let patch: Value = [["op": "remove", "path": "/spec/nothing"]]
    var request = Self.request(of: pods, ["kind": "Pod", "apiVersion": "v1", "spec": [:]])
    #expect {
      try request.apply(patch, by: "test", in: pods)
    } throws: { ($0 as? StatusError)?.code == 500 }
    var deletion = Self.request(.delete, of: pods)
    #expect {
      try deletion.apply(patch, by: "test", in: pods)
    } throws: {
      ($0 as? StatusError)?.message
        == "Internal error occurred: admission webhook \"test\" attempted to modify the object, which is not supported "
        + "for this operation"
    }
  }

  // MARK: Answers

  private func answer(_ response: Value, mayChange: Bool = true) throws(WebhookFailure) -> AdmissionAnswer {
    var response = response
    response.setDefault("uid", to: "1")
    return try AdmissionAnswer(
      ["kind": "AdmissionReview", "apiVersion": "admission.k8s.io/v1", "response": response], to: "1", from: "test",
      mayChange: mayChange)
  }

  @Test(
    "refuses in its own words",
    arguments: [
      (nil, 400, "", " without explanation"), (["message": "no"], 400, "", ": no"),
      (["reason": "Forbidden", "code": 403], 403, "Forbidden", ": Forbidden"),
      (["reason": "Forbidden", "code": 200, "message": "never"], 400, "Forbidden", ": never"),
    ] as [(Value, Int, String, String)])
  func refusals(_ status: Value, _ code: Int, _ reason: String, _ end: String) throws {
    let refusal = try #require(try answer(["allowed": false, "status": status]).refusal)
    #expect(refusal.code == code)
    #expect(refusal.reason.text == reason)
    #expect(refusal.message == "admission webhook \"test\" denied the request" + end)
  }

  @Test("allows with changes and warnings")
  func allowance() throws {
    let patch = Base64.encode(#"[{"op":"remove","path":"/a"}]"#.utf8)
    let answer = try answer([
      "allowed": true, "patch": Value(patch), "patchType": "JSONPatch", "warnings": ["careful"],
    ])
    #expect(answer.refusal == nil)
    #expect(answer.patch == [["op": "remove", "path": "/a"]])
    #expect(answer.warnings == ["careful"])
  }

  @Test(
    "fails by an answer that is none",
    arguments: [
      (["uid": "2", "allowed": true], true, "expected response.uid=\"1\", got \"2\""),
      (["allowed": true, "patch": "W10="], true, "webhook returned response.patch but not response.patchType"),
      (["allowed": true, "patchType": "JSONPatch"], true, "webhook returned response.patchType but not response.patch"),
      (["allowed": true, "patch": "W10="], false, "validating webhook may not return response.patch"),
    ] as [(Value, Bool, String)])
  func failures(_ response: Value, _ mayChange: Bool, _ why: String) {
    #expect(throws: WebhookFailure("received invalid webhook response: " + why)) {
      try answer(response, mayChange: mayChange)
    }
  }

  @Test("fails by an answer of another kind")
  func otherKinds() {
    #expect(
      throws: WebhookFailure(
        "received invalid webhook response: expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, "
          + "got v1, Kind=Pod")
    ) {
      try AdmissionAnswer(
        ["kind": "Pod", "apiVersion": "v1", "response": ["uid": "1"]], to: "1", from: "test", mayChange: true)
    }
    #expect(throws: WebhookFailure("received invalid webhook response: webhook response was absent")) {
      try AdmissionAnswer([:], to: "1", from: "test", mayChange: true)
    }
  }
}

@Suite("Warnings")
struct WarningsTests {
  @Test("are told once each, and no more than there is room for")
  func bounds() {
    let warnings = Warnings()
    let long = String(repeating: "x", count: Warnings.Limits.characters - 5)
    warnings.add(["a", "", "a"])
    warnings.add([long, "too long", "b"])
    #expect(warnings.all == ["a", long, "b"])
  }
}

extension WebhookFailure: Equatable {
  public static func == (a: Self, b: Self) -> Bool { a.reason == b.reason }
}
