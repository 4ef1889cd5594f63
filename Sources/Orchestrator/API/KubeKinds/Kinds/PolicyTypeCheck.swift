import CEL
import KubeAPI
import KubeSchema

/// Looks at a policy's expressions once more, with the types of what the policy is for.
///
/// A policy may be right for one kind and wrong for another, so that nothing is refused: its status has the warnings.
/// Source: Kubernetes, "Validating Admission Policy", "Type checking".
package enum PolicyTypeCheck {
  private enum Limits {
    static let kinds = 10
    static let warnings = 100
  }

  /// `status.typeChecking` of a policy.
  ///
  /// - Parameter scheme: the kinds that are known.
  package static func result(_ spec: Value, _ scheme: Scheme) -> Value {
    let kinds = kinds(spec["matchConstraints"]["resourceRules"].elements, scheme)
    let parameters = GroupVersionKind(of: spec["paramKind"]).flatMap(scheme.resource)
    let environments = kinds.map { kind in
      let type = kind.dataType
      var known: [AdmissionVariable: DataType] = [.object: type, .oldObject: type]
      known[.params] = parameters?.dataType
      let environment = PolicyEnvironment(hasParameters: !spec["paramKind"].isNull, known)
      for variable in spec["variables"].elements { _ = environment.add(variable) }
      return (kind: kind.kind, environment: environment.full)
    }
    var warnings: [Value] = []
    for (index, validation) in spec["validations"].elements.enumerated() where warnings.count < Limits.warnings {
      for field in ["expression", "messageExpression"] {
        guard let text = validation[field].string, !text.isEmpty else { continue }
        let problems = environments.compactMap { kind, environment -> String? in
          do throws(CompilationError) { _ = try environment.compile(text) } catch {
            return "\(kind): \(error)\n"
          }
          return nil
        }
        if problems.isEmpty { continue }
        warnings.append([
          "fieldRef": Value("spec.validations[\(index)].\(field)"),
          "warning": Value(problems.joined(separator: "\n").abbreviated(to: FieldErrors.Limits.detailBytes)),
        ])
      }
    }
    return warnings.isEmpty ? [:] : ["expressionWarnings": .array(warnings)]
  }

  /// The kinds that rules name, in order; none for a rule that leaves something open.
  private static func kinds(_ rules: [Value], _ scheme: Scheme) -> [ResourceDefinition] {
    var found: [String: ResourceDefinition] = [:]
    for rule in rules {
      let (groups, versions) = (rule["apiGroups"].strings, rule["apiVersions"].strings)
      if (groups + versions).contains(where: { $0.contains("*") }) { continue }
      // Walking the served versions keeps the cost linear in the rule, which may name thousands of each.
      let served: [GroupVersion] = scheme.groupVersions.filter {
        groups.contains($0.group) && versions.contains($0.version)
      }
      for version in served.sorted(by: { ($0.group, $0.version) < ($1.group, $1.version) }) {
        for plural in rule["resources"].strings.sorted() where found.count < Limits.kinds {
          guard let resource = scheme.resource(version, plural) else { continue }
          found["\(version.group) \(version.version) \(resource.kind.kind)"] = resource
        }
      }
    }
    return found.sorted { $0.key < $1.key }.map(\.value)
  }
}

extension ResourceDefinition {
  /// The type of objects, for expressions. Unlike a definition's own rules, a policy sees all of the metadata.
  fileprivate var dataType: DataType {
    let metadata: DataType? = SchemaCatalog.kubernetes.schema(named: "meta.v1.ObjectMeta")?.dataType
    return structure?.objectType(schema.type.name, isObject: true, metadata: metadata) ?? schema.dataType
  }
}

extension Schema {
  /// The type of objects, for expressions.
  fileprivate var dataType: DataType {
    .object(ObjectType(type.name) { name in self.field(name).map { self.dataType(of: $0.type) } })
  }

  private func dataType(of type: FieldType) -> DataType {
    switch type {
    case .string: .string
    case .bool: .bool
    case .int32, .int64: .int
    case .double: .double
    case .bytes: .bytes
    case .time, .microTime: .timestamp
    case .quantity, .intOrString, .any: .dynamic
    case .object: nested(type)?.dataType ?? .dynamic
    case .array(let element): .list(dataType(of: element))
    case .map(let element): .map(.string, dataType(of: element))
    }
  }
}
