import KubeAPI
import KubeSchema

/// Which requests belong together, and which of them go first: the API server's `FlowController` acts on these objects.
/// Source: Kubernetes, "API Priority and Fairness".
public enum FlowControl {
  public static let group = "flowcontrol.apiserver.k8s.io"
  static let exempt = "exempt"
  static let catchAll = "catch-all"
  private static let version = Value("\(group)/v1")

  /// What every cluster has, unchanged but for how much is lent.
  public static let levels: [Value] = [
    object(
      "PriorityLevelConfiguration", exempt,
      ["type": "Exempt", "exempt": ["nominalConcurrencyShares": 0, "lendablePercent": 0]]),
    object(
      "PriorityLevelConfiguration", catchAll,
      [
        "type": "Limited",
        "limited": [
          "nominalConcurrencyShares": 5, "lendablePercent": 0, "limitResponse": ["type": "Reject"],
        ],
      ]),
  ]

  public static let schemas: [Value] = [
    schema(exempt, precedence: 1, of: ["system:masters"]),
    schema(
      catchAll, precedence: 10_000, of: ["system:unauthenticated", "system:authenticated"],
      byUser: true),
  ]

  private static func schema(
    _ name: String, precedence: Int64, of groups: [String], byUser isByUser: Bool = false
  ) -> Value {
    var spec: Value = [
      "priorityLevelConfiguration": ["name": Value(name)],
      "matchingPrecedence": .integer(precedence),
      "rules": [
        [
          "subjects": .array(groups.map { ["kind": "Group", "group": ["name": Value($0)]] }),
          "resourceRules": [
            [
              "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": true,
              "namespaces": ["*"],
            ]
          ],
          "nonResourceRules": [["verbs": ["*"], "nonResourceURLs": ["*"]]],
        ]
      ],
    ]
    if isByUser { spec["distinguisherMethod"] = ["type": "ByUser"] }
    return object("FlowSchema", name, spec)
  }

  private static func object(_ kind: Value, _ name: String, _ spec: Value) -> Value {
    [
      "kind": kind, "apiVersion": version,
      "metadata": [
        "name": Value(name), "annotations": ["apf.kubernetes.io/autoupdate-spec": "true"],
      ], "spec": spec,
    ]
  }

  /// What must stay as it was made; nil for what users make themselves.
  static func fixedSpec(of name: String, in objects: [Value]) -> Value? {
    objects.first { $0["metadata"]["name"].string == name }?["spec"]
  }

  static func problems(ofStatus object: Value) -> [FieldError] {
    var seen: Set<String> = []
    return object["status"]["conditions"].elements.enumerated().mapErrors { index, condition in
      let path = FieldPath("status").child("conditions").index(index).child("type")
      let type = condition["type"].string ?? ""
      if type.isEmpty { return .required(path, "must not be empty") }
      return seen.insert(type).inserted ? nil : .duplicate(path, .string(type))
    }
  }
}

// MARK: Levels

struct PriorityLevelStrategy: ResourceStrategy {
  let hasGeneration = true
  let hasStatus = true
  var metadataFixedInStatus: [String] { Self.allMetadata }

  func validate(_ object: Value) -> [FieldError] {
    let (name, spec, path) = (
      object["metadata"]["name"].string ?? "", object["spec"], FieldPath("spec")
    )
    var errors: [FieldError] = []
    let isExempt = spec["type"] == "Exempt"
    if (name == FlowControl.exempt) != isExempt {
      errors.append(
        .invalid(
          path.child("type"), spec["type"], "type must be 'Exempt' if and only if name is 'exempt'")
      )
    }
    switch spec["type"].string ?? "" {
    case "Exempt":
      if !spec["limited"].isNull {
        errors.append(.forbidden(path.child("limited"), "must be nil if the type is not Limited"))
      }
      errors += problems(ofShares: spec["exempt"], path.child("exempt"))
    case "Limited":
      if !spec["exempt"].isNull {
        errors.append(.forbidden(path.child("exempt"), "must be nil if the type is Limited"))
      }
      if spec["limited"].isNull {
        errors.append(.required(path.child("limited"), "must not be empty when type is Limited"))
      } else {
        errors += problems(ofLimits: spec["limited"], path.child("limited"))
      }
    case let type:
      errors.append(.notSupported(path.child("type"), .string(type), ["Exempt", "Limited"]))
    }
    return errors + problems(ofMandatory: name, spec, path)
  }

  private func problems(ofMandatory name: String, _ spec: Value, _ path: FieldPath) -> [FieldError] {
    guard var wanted = FlowControl.fixedSpec(of: name, in: FlowControl.levels) else { return [] }
    let isExempt = name == FlowControl.exempt
    if isExempt { wanted["exempt"] = spec["exempt"] }
    if wanted == spec { return [] }
    let exception = isExempt ? " except the 'spec.exempt' field" : ""
    return [.invalid(path, spec, "spec of '\(name)'\(exception) must equal the fixed value")]
  }

  private func problems(ofShares part: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    if let shares = part["nominalConcurrencyShares"].integer, shares < 0 {
      errors.append(
        .invalid(
          path.child("nominalConcurrencyShares"), .integer(shares), "must be a non-negative integer"
        ))
    }
    if let percent = part["lendablePercent"].integer, !(0...100).contains(percent) {
      errors.append(
        .invalid(
          path.child("lendablePercent"), .integer(percent), "must be between 0 and 100, inclusive"))
    }
    return errors
  }

  private func problems(ofLimits part: Value, _ path: FieldPath) -> [FieldError] {
    var errors = problems(ofShares: part, path)
    if let percent = part["borrowingLimitPercent"].integer, percent < 0 {
      errors.append(
        .invalid(
          path.child("borrowingLimitPercent"), .integer(percent),
          "if specified, must be a non-negative integer"))
    }
    let (response, path) = (part["limitResponse"], path.child("limitResponse"))
    switch response["type"].string ?? "" {
    case "Reject" where !response["queuing"].isNull:
      errors.append(
        .forbidden(
          path.child("queuing"), "must be nil if limited.limitResponse.type is not Limited"))
    case "Reject": break
    case "Queue" where response["queuing"].isNull:
      errors.append(
        .required(
          path.child("queuing"), "must not be empty if limited.limitResponse.type is Limited"))
    case "Queue": errors += problems(ofQueues: response["queuing"], path.child("queuing"))
    case let type:
      errors.append(.notSupported(path.child("type"), .string(type), ["Queue", "Reject"]))
    }
    return errors
  }

  private static let mostQueues: Int64 = 10_000_000

  private func problems(ofQueues part: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    for field in ["queueLengthLimit", "queues", "handSize"] where part[field].integer ?? 0 <= 0 {
      errors.append(
        .invalid(path.child(field), .integer(part[field].integer ?? 0), "must be positive"))
    }
    let (queues, hand) = (part["queues"].integer ?? 0, part["handSize"].integer ?? 0)
    if queues > Self.mostQueues {
      errors.append(
        .invalid(
          path.child("queues"), .integer(queues), "must not be greater than \(Self.mostQueues)"))
    }
    if hand > max(queues, 0), hand > 0 {
      errors.append(
        .invalid(
          path.child("handSize"), .integer(hand), "should not be greater than queues (\(queues))"))
    }
    return errors
  }

  func validateStatusUpdate(_ object: Value, from old: Value) -> [FieldError] {
    FlowControl.problems(ofStatus: object)
  }
}
