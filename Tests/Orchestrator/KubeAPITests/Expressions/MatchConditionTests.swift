import KubeAPI
import KubeSchema
import Synchronization
import Testing

/// Conditions that say whether a webhook is asked about a request.
@Suite("Match conditions") struct MatchConditionTests {
  private static func facts(_ check: @escaping AccessCheck = { _ in "no" }) -> AdmissionFacts {
    AdmissionFacts(
      object: ["kind": "Pod", "metadata": ["name": "web", "labels": ["app": "web"]]], old: .null,
      request: [
        "kind": ["group": "", "version": "v1", "kind": "Pod"],
        "resource": ["group": "", "version": "v1", "resource": "pods"],
        "requestResource": ["group": "", "version": "v1", "resource": "pods"],
        "name": "web", "namespace": "default", "operation": "CREATE", "dryRun": false,
        "userInfo": ["username": "jane", "groups": ["system:nodes"]],
        "options": ["kind": "CreateOptions", "fieldManager": "kubectl"],
      ],
      check: check)
  }

  private static func conditions(_ expressions: [String]) -> MatchConditions {
    MatchConditions(.array(expressions.map { ["name": "a", "expression": Value($0)] }))
  }

  @Test(
    "see the request",
    arguments: [
      ("request.operation == 'CREATE' && request.kind.kind == 'Pod'", true),
      ("!('system:nodes' in request.userInfo.groups)", false),
      ("request.resource.group != 'coordination.k8s.io'", true),
      ("has(request.subResource) || request.dryRun", false),
      ("request.options.fieldManager == 'kubectl'", true),
      ("object.metadata.labels.app == object.metadata.name", true),
      ("oldObject == null", true), ("namespaceObject == null", true),
    ])
  func request(expression: String, answer: Bool) throws {
    #expect(try Self.conditions([expression]).match(Self.facts()) == answer)
  }

  @Test("are all true, or one is false and errors don't count") func several() throws {
    #expect(try Self.conditions([]).match(Self.facts()))
    #expect(try !Self.conditions(["true", "object.spec.a == 1", "false"]).match(Self.facts()))
    let error = #expect(throws: MatchConditions.Failure.self) {
      try Self.conditions(["true", "object.spec.a == 1", "1 / 0 == 1"]).match(Self.facts())
    }
    #expect(
      error?.message
        == "[expression 'object.spec.a == 1' resulted in error: no such key: spec, expression '1 / 0 == 1' "
        + "resulted in error: division by zero]")
  }

  @Test(
    "ask who may do what",
    arguments: [
      ("authorizer.path('/healthz').check('get')", "get /healthz"),
      (
        "authorizer.group('apps').resource('deployments').subresource('scale').namespace('a').name('b').check('patch')",
        "patch apps deployments/scale a b"
      ),
      ("authorizer.requestResource.check('breakglass')", "breakglass  pods/ default web"),
      (
        "authorizer.serviceAccount('a', 'robot').group('').resource('pods').check('get')",
        "get  pods/   a:robot"
      ),
    ])
  func access(expression: String, question: String) throws {
    let asked = Mutex("")
    let isAllowed = try Self.conditions([expression + ".allowed()"]).match(
      Self.facts { question in
        var text = "\(question.verb) "
        text +=
          question.path
          ?? "\(question.group) \(question.resource)/\(question.subresource) \(question.namespace) \(question.name)"
        if !question.serviceAccount.name.isEmpty {
          text += " \(question.serviceAccount.namespace):\(question.serviceAccount.name)"
        }
        asked.withLock { $0 = text }
        return nil
      })
    #expect(isAllowed)
    #expect(asked.withLock { $0 } == question)
    #expect(try !Self.conditions([expression + ".allowed()"]).match(Self.facts()))
  }

  /// One evaluation pays for two checks, and all together for seven.
  @Test("may ask a few times only") func budget() throws {
    let check = "authorizer.path('/a').check('get').allowed()"
    #expect(throws: MatchConditions.Failure.self) {
      try Self.conditions(["\(check) || \(check) || \(check)"]).match(Self.facts())
    }
    let seven = Self.conditions(Array(repeating: check, count: 7))
    #expect(try seven.match(Self.facts { _ in nil }))
    let error = #expect(throws: MatchConditions.Failure.self) {
      try Self.conditions(Array(repeating: check, count: 8)).match(Self.facts { _ in nil })
    }
    #expect(error?.message.hasPrefix("validation failed due to running out of cost budget") == true)
  }
}
