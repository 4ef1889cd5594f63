import CEL
import KubeAPI

/// One of a schema's `x-kubernetes-validations`: an expression that must be true of each value there.
///
/// Source: Kubernetes, "Extend the Kubernetes API with CustomResourceDefinitions", "Validation rules".
package struct ValidationRule: Sendable {
  let source: Value
  /// Nil where there is none, or `problem` says why it can't be one.
  package let program: Program?
  package let problem: String?
  let message: Program?
  package let messageProblem: String?
  /// The path from the value to the field that errors name; empty for the value itself.
  let field: String

  /// - Parameters:
  ///   - type: what `self` is.
  ///   - schema: of `self`.
  package init(_ source: Value, _ type: DataType, _ schema: StructuralSchema) {
    self.source = source
    let environment = Self.environment(of: source, type)
    (program, problem) = Self.compile(
      source["rule"], in: environment, .bool, failure: "compilation failed",
      mismatch: "cel expression must evaluate to a bool")
    (message, messageProblem) = Self.compile(
      source["messageExpression"], in: environment, .string,
      failure: "messageExpression compilation failed",
      mismatch: "messageExpression must evaluate to a string")
    field = source["fieldPath"].string.flatMap { FieldReference($0, in: schema)?.path } ?? ""
  }

  /// What a rule's expressions are written for.
  package static func environment(of source: Value, _ type: DataType) -> Environment {
    let isOptional = source["optionalOldSelf"] == true
    return Environment(
      functions: .kubernetes,
      variables: [("self", type), ("oldSelf", isOptional ? .optional(type) : type)])
  }

  private static func compile(
    _ text: Value, in environment: Environment, _ type: DataType, failure: String, mismatch: String
  ) -> (Program?, String?) {
    guard let text = text.string, text.contains(where: { !$0.isWhitespace }) else {
      return (nil, nil)
    }
    do throws(CompilationError) {
      let program = try environment.compile(text)
      return program.type == type ? (program, nil) : (nil, mismatch)
    } catch {
      return (nil, "\(failure): \(error)")
    }
  }

  /// It compares a value with what it was before.
  package var isTransition: Bool { program?.uses.contains("oldSelf") ?? false }
  var hasOptionalOld: Bool { source["optionalOldSelf"] == true }

  /// What errors call it: its message, or the expression.
  var shown: String {
    let message = source["message"].string ?? ""
    return (message.isEmpty ? source["rule"].string ?? "" : message).trimmed
  }

  /// What is said where it isn't true and no expression says it.
  var standardMessage: String {
    (source["message"].string ?? "").isEmpty ? "failed rule: \(shown)" : shown
  }

  /// The error for a value, as the rule's `reason` has it.
  func error(_ path: FieldPath, _ value: Value, _ detail: String) -> FieldError {
    let isWhole = path.description == FieldPath.missing.description
    let path = field.isEmpty ? path : (isWhole ? .root : path).child(field)
    return switch source["reason"].string {
    case "FieldValueForbidden": .forbidden(path, detail)
    case "FieldValueRequired": .required(path, detail)
    case "FieldValueDuplicate": .duplicate(path, value)
    default: .invalid(path, value, detail)
    }
  }
}

/// A path to a field of a schema: `.spec.ports`, `['x-port']`. A rule's `fieldPath` begins at the value that the rule
/// is for.
package struct FieldReference {
  package private(set) var path = ""
  /// What it leads to.
  package let schema: StructuralSchema

  /// - Returns: nil for what isn't such a path, or leads to no field of the schema.
  package init?(_ text: String, in schema: StructuralSchema) {
    var schema: StructuralSchema? = schema
    var rest = text[...]
    while let first = rest.popFirst() {
      var name: String
      if first == "." {
        name = String(rest.prefix { $0 != "." && $0 != "[" })
        rest = rest.dropFirst(name.count)
      } else {
        guard first == "[", rest.popFirst() == "'" else { return nil }
        name = ""
        while let next = rest.popFirst(), next != "'" {
          name.append(next == "\\" ? rest.popFirst() ?? next : next)
        }
        guard rest.popFirst() == "]" else { return nil }
      }
      guard !name.isEmpty else { return nil }
      if let additional = schema?.additional {
        path += "[\(name)]"
        schema = additional
      } else {
        path += path.isEmpty ? name : ".\(name)"
        schema = schema?.property(name)
      }
      guard schema != nil else { return nil }
    }
    guard let found = schema, !path.isEmpty else { return nil }
    self.schema = found
  }
}
