import CEL
import KubeAPI
import KubeSchema
import Primitives

/// A CEL expression of the authentication or authorization configuration. Each sees one variable.
package struct AccessExpression: Sendable {
  enum Variable: String {
    case claims, user, request

    fileprivate var type: DataType {
      func object(_ name: String, _ texts: [String], _ others: [String: DataType] = [:]) -> DataType {
        .object(ObjectType("kubernetes." + name, fields: others.merging(texts.map { ($0, .string) }) { $1 }))
      }
      var fields: [String: DataType] = ["groups": .strings, "extra": .map(.string, .strings)]
      switch self {
      case .claims: return .map(.string, .dynamic)
      case .user: return object("UserInfo", ["username", "uid"], fields)
      case .request:
        fields["nonResourceAttributes"] = object("NonResourceAttributes", ["path", "verb"])
        fields["resourceAttributes"] = object(
          "ResourceAttributes", ["namespace", "verb", "group", "version", "resource", "subresource", "name"],
          ["fieldSelector": .dynamic, "labelSelector": .dynamic])
        return object("SubjectAccessReviewSpec", ["user", "uid"], fields)
      }
    }
  }

  let source: String
  private let variable: Variable
  private let program: Program

  init(_ field: ConfigurationField, over variable: Variable, isCondition: Bool = false) throws {
    (source, self.variable) = (try field.requiredText().trimmed, variable)
    let environment = Environment(functions: .kubernetes, variables: [(variable.rawValue, variable.type)])
    do { program = try environment.compile(source) } catch { throw field.error("compilation failed: \(error)") }
    if isCondition, ![.bool, .dynamic].contains(program.type) { throw field.error("must evaluate to bool") }
  }

  func isTrue(of value: Value) throws(AccessFailure) -> Bool {
    guard let result = try evaluate(value).bool else { throw mustReturn("a bool") }
    return result
  }

  func text(of value: Value) throws(AccessFailure) -> String {
    guard let result = try evaluate(value).string else { throw mustReturn("a string") }
    return result
  }

  /// Evaluates to a list of strings. A null result gives an empty list, and empty strings are dropped.
  func texts(of value: Value) throws(AccessFailure) -> [String] {
    let result = try evaluate(value)
    if case .null = result { return [] }
    let elements = result.list?.elements ?? [result]
    guard elements.allSatisfy({ $0.string != nil }) else { throw mustReturn("a string or a list of strings") }
    return elements.compactMap(\.string).filter { !$0.isEmpty }
  }

  private func evaluate(_ value: Value) throws(AccessFailure) -> Datum {
    var meter = Meter()
    do { return try program.evaluate([variable.rawValue: Datum(value)], &meter) } catch {
      throw AccessFailure("expression '\(source)' resulted in error", cause: error)
    }
  }

  private func mustReturn(_ type: String) -> AccessFailure {
    AccessFailure("expression '\(source)' must return \(type)")
  }
}
