import CEL
import KubeAPI

/// What the expressions of webhooks and policies see of a request.
///
/// Source: Kubernetes, "Dynamic Admission Control", "Matching requests: matchConditions"; "Validating Admission
/// Policy", "Validation expression".
public struct AdmissionFacts: Sendable {
  /// What is to be; null for a deletion.
  public var object: Value
  /// What has been; null for a new object.
  public var old: Value
  /// Who wants what: an AdmissionRequest without the objects.
  public var request: Value
  /// The object's Namespace; null where it is in none.
  public var namespace: Value = .null
  /// The object that a policy is configured by; null where there is none.
  public var parameters: Value = .null
  public var check: AccessCheck

  public init(object: Value, old: Value, request: Value, check: @escaping AccessCheck) {
    self.object = object
    self.old = old
    self.request = request
    self.check = check
  }

  /// What the variables stand for.
  var values: [String: Datum] {
    var values: [String: Datum] = [:]
    for variable in AdmissionVariable.allCases {
      values[variable.rawValue] =
        switch variable {
        case .object: Datum(object)
        case .oldObject: Datum(old)
        case .request: Datum(request)
        case .namespaceObject:
          namespace.isNull ? .null : AdmissionVariable.namespace.datum(namespace)
        case .params: Datum(parameters)
        case .authorizer:
          .host(AccessDatum<AccessStages.Anything>(question: AccessQuestion(), check: check))
        case .requestResource:
          .host(
            AccessDatum<AccessStages.Resource>(
              question: AccessQuestion(about: request), check: check))
        }
    }
    return values
  }
}

/// A name by which expressions call what they see.
package enum AdmissionVariable: String, CaseIterable {
  case object, oldObject, request, namespaceObject, params, authorizer
  case requestResource = "authorizer.requestResource"

  var type: DataType {
    switch self {
    case .object, .oldObject, .params: .dynamic
    case .request: Self.requestType
    case .namespaceObject: Self.namespaceType
    case .authorizer: AccessDatum<AccessStages.Anything>.type
    case .requestResource: AccessDatum<AccessStages.Resource>.type
    }
  }

  /// What expressions may use.
  ///
  /// - Parameters:
  ///   - others: variables that these expressions don't have.
  ///   - types: what is known of others than usual.
  static func environment(
    without others: Set<AdmissionVariable> = [], types: [AdmissionVariable: DataType] = [:]
  ) -> Environment {
    Environment(
      functions: .kubernetes,
      variables: allCases.filter { !others.contains($0) }
        .map { ($0.rawValue, types[$0] ?? $0.type) })
  }

  private static let requestType: DataType = {
    func names(_ type: String, _ last: String) -> DataType {
      .object(
        ObjectType(
          "kubernetes.\(type)", fields: ["group": .string, "version": .string, last: .string]))
    }
    let (kind, resource) = (
      names("GroupVersionKind", "kind"), names("GroupVersionResource", "resource")
    )
    let user = ObjectType(
      "kubernetes.UserInfo",
      fields: [
        "username": .string, "uid": .string, "groups": .strings, "extra": .map(.string, .strings),
      ])
    return .object(
      ObjectType(
        "kubernetes.AdmissionRequest",
        fields: [
          "kind": kind, "resource": resource, "subResource": .string, "requestKind": kind,
          "requestResource": resource, "requestSubResource": .string, "name": .string,
          "namespace": .string, "operation": .string, "userInfo": .object(user), "dryRun": .bool,
          "options": .dynamic,
        ]))
  }()

  private static let namespaceType = namespace.dataType("kubernetes.Namespace") ?? .dynamic

  /// As much of a Namespace as expressions see.
  fileprivate static let namespace: StructuralSchema = {
    let (text, number): (Value, Value) = (["type": "string"], ["type": "integer"])
    let time: Value = ["type": "string", "format": "date-time"]
    let texts: Value = ["type": "array", "items": text]
    func object(_ fields: Value) -> Value { ["type": "object", "properties": fields] }
    let labels: Value = ["type": "object", "additionalProperties": text]
    return StructuralSchema(
      object([
        "metadata": object([
          "name": text, "generateName": text, "namespace": text, "labels": labels,
          "annotations": labels, "creationTimestamp": time, "deletionTimestamp": time,
          "deletionGracePeriodSeconds": number, "generation": number, "resourceVersion": text,
          "finalizers": texts,
        ]),
        "spec": object(["finalizers": texts]),
        "status": object([
          "phase": text,
          "conditions": [
            "type": "array",
            "items": object([
              "type": text, "status": text, "reason": text, "message": text,
              "lastTransitionTime": time,
            ]),
          ],
        ]),
      ]))
  }()
}
