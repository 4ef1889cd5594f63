import KubeAPI
import KubeSchema

extension TablePrinter {
  static let admissionPolicy = policy(counting: "Validations", "How many expressions must be true.")
  static let mutatingPolicy = policy(counting: "Mutations", "The number of mutations.")

  private static func policy(counting list: String, _ description: String) -> TablePrinter {
    TablePrinter(columns: [
      .name, Column(list, type: "integer", description: description),
      Column("ParamKind", description: "The kind of the parameter resource."), .age,
    ]) { object, now in
      let kind = object["spec"]["paramKind"]
      return [
        Cell.name(object), Value(object["spec"][list.lowercased()].elements.count),
        kind.isNull ? "<unset>" : Value("\(kind["apiVersion"].string ?? "")/\(kind["kind"].string ?? "")"),
        Cell.age(object, now),
      ]
    }
  }

  static let admissionPolicyBinding = TablePrinter(columns: [
    .name, Column("PolicyName", description: "The bound policy."),
    Column("ParamRef", description: "The policy's parameter resource."), .age,
  ]) { object, now in
    [
      Cell.name(object), object["spec"]["policyName"], parameters(object["spec"]["paramRef"]),
      Cell.age(object, now),
    ]
  }

  private static func parameters(_ reference: Value) -> Value {
    if reference.isNull { return "<unset>" }
    if let name = reference["name"].string, !name.isEmpty {
      return Value("\(reference["namespace"].string ?? "*")/\(name)")
    }
    return Value(text(of: reference["selector"]))
  }

  /// A selector as Kubernetes' types write themselves.
  private static func text(of selector: Value) -> String {
    let labels = selector["matchLabels"].members.sorted { $0.key < $1.key }
      .map { "\($0.key): \($0.value.string ?? "")," }
    let demands = selector["matchExpressions"].elements.map { demand in
      "LabelSelectorRequirement{Key:\(demand["key"].string ?? ""),Operator:\(demand["operator"].string ?? ""),"
        + "Values:[\(demand["values"].strings.joined(separator: " "))],},"
    }
    return "&LabelSelector{MatchLabels:map[string]string{\(labels.joined())},"
      + "MatchExpressions:[]LabelSelectorRequirement{\(demands.joined())},}"
  }
}
