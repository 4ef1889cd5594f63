import KubeAPI
import KubeSchema
import Testing

/// What a ValidatingAdmissionPolicy says of a request.
@Suite("Admission policies") struct AdmissionPolicyTests {
  private static func policy(_ spec: Value) -> AdmissionPolicy {
    AdmissionPolicy(["metadata": ["name": "p"], "spec": spec])
  }

  /// A deployment of five replicas in the namespace `default`.
  private static let facts = {
    var facts = AdmissionFacts(
      object: ["metadata": ["name": "web"], "spec": ["replicas": 5]], old: .null,
      request: ["operation": "CREATE", "name": "web", "namespace": "default"],
      check: { _ in "no" })
    facts.namespace = [
      "metadata": [
        "name": "default", "labels": ["stage": "test"], "creationTimestamp": "2024-01-01T00:00:00Z",
      ]
    ]
    facts.parameters = ["maxReplicas": 3]
    return facts
  }()

  private static func messages(_ spec: Value) -> [String] {
    policy(spec).judge(facts).map(\.message)
  }

  @Test("deny with the message that they have for it") func messages() {
    let denials = Self.policy([
      "validations": [
        ["expression": "object.spec.replicas == 5"], ["expression": " object.spec.replicas < 5 "],
        ["expression": "false", "message": " too many ", "reason": "Forbidden"],
        [
          "expression": "false", "message": "too many",
          "messageExpression": "string(object.spec.replicas) + ' are too many'",
        ],
        ["expression": "false", "message": "said", "messageExpression": "' '"],
        ["expression": "false", "message": "said", "messageExpression": "object.spec.name"],
      ]
    ]).judge(Self.facts)
    #expect(
      denials.map(\.message) == [
        "failed expression: object.spec.replicas < 5", "too many", "5 are too many", "said", "said",
      ])
    #expect(denials.map(\.reason) == ["", "Forbidden", "", "", ""])
  }

  @Test("compute audit annotations, whose failures follow the failure policy", arguments: ["Fail", "Ignore"])
  func annotations(_ failurePolicy: String) {
    let verdict = Self.policy([
      "failurePolicy": Value(failurePolicy),
      "auditAnnotations": [
        ["key": "broken", "valueExpression": "string(object.spec.absent)"], ["key": "none", "valueExpression": "null"],
        ["key": "blank", "valueExpression": "' '"], ["key": "size", "valueExpression": "string(object.spec.replicas)"],
      ],
    ]).verdict(on: Self.facts)
    #expect(verdict.denials.isEmpty)
    #expect(verdict.annotations.map { "\($0.key)=\($0.text)" } == ["size=5"])
    #expect(verdict.annotationFailure?.hasSuffix("no such key: absent") == (failurePolicy == "Fail" ? true : nil))
  }

  @Test("see the namespace and what they are configured by") func facts() {
    let spec: Value = [
      "paramKind": ["apiVersion": "v1", "kind": "ConfigMap"],
      "validations": [
        ["expression": "object.spec.replicas <= params.maxReplicas", "message": "limit"],
        ["expression": "namespaceObject.metadata.labels.stage == 'test'"],
        [
          "expression":
            "namespaceObject.metadata.creationTimestamp < timestamp('2024-01-02T00:00:00Z')"
        ],
        ["expression": "oldObject == null && request.operation == 'CREATE'"],
      ],
    ]
    #expect(Self.messages(spec) == ["limit"])
  }

  @Test("aren't for requests that their conditions leave out") func conditions() {
    var spec: Value = [
      "matchConditions": [["name": "a", "expression": "request.namespace != 'default'"]],
      "validations": [["expression": "false"]],
    ]
    #expect(Self.messages(spec) == [])
    spec["matchConditions"][0]["expression"] = "object.a == 1"
    #expect(Self.messages(spec) == ["expression 'object.a == 1' resulted in error: no such key: a"])
    spec["failurePolicy"] = "Ignore"
    #expect(Self.messages(spec) == [])
  }

  // MARK: Variables

  @Test("compute variables when they are asked for, and once") func variables() {
    let spec: Value = [
      "variables": [
        ["name": "replicas", "expression": "object.spec.replicas"],
        ["name": "double", "expression": "variables.replicas * 2"],
        ["name": "broken", "expression": "object.nothing"],
      ],
      "validations": [
        ["expression": "variables.double == 10 || variables.broken"],
        [
          "expression": "variables.double < 10",
          "messageExpression": "string(variables.double) + '!'",
        ],
        ["expression": "variables.broken == 1"],
      ],
    ]
    #expect(
      Self.messages(spec) == [
        "10!",
        "expression 'variables.broken == 1' resulted in error: composited variable \"broken\" fails to evaluate: "
          + "no such key: nothing",
      ])
  }

  /// A thousand variables, each of which needs the one before it: a program could run out of stack.
  @Test("don't follow variables for ever") func depth() {
    let variables = (1..<1_000).map { number -> Value in
      ["name": Value("v\(number)"), "expression": Value("variables.v\(number - 1) + 1")]
    }
    let spec: Value = [
      "variables": .array([["name": "v0", "expression": "0"]] + variables),
      "validations": [
        ["expression": "variables.v40 == 40"], ["expression": "variables.v999 == 999"],
      ],
    ]
    let messages = Self.messages(spec)
    #expect(messages.count == 1)
    #expect(messages.first?.contains("variable references are nested too deeply") == true)
  }

  @Test("may do so much work and no more") func budget() {
    let work = "lists.range(300).all(a, lists.range(300).all(b, true))"
    let variables = (0..<50).map { number -> Value in
      ["name": Value("v\(number)"), "expression": Value(work)]
    }
    let all = (0..<50).map { "variables.v\($0)" }.joined(separator: " && ")
    let spec: Value = [
      "variables": .array(variables),
      "validations": [
        ["expression": "false", "message": "first"], ["expression": Value(all)],
        ["expression": "false", "message": "last"],
      ],
    ]
    #expect(
      Self.messages(spec) == [
        "first",
        "validation failed due to running out of cost budget, no further validation rules will be run",
      ])
  }
}
