import CEL
import KubeAPI

/// A compiled selector of a DeviceClass or a request. Source: the API reference of `CELDeviceSelector`.
public final class DeviceSelector: Sendable {
  public struct Invalid: Error, CustomStringConvertible {
    public let description: String
  }

  private static let environment: Environment = {
    let fields: [String: DataType] = [
      "driver": .string, "allowMultipleAllocations": .bool, "attributes": .map(.string, .map(.string, .dynamic)),
      "capacity": .map(.string, .map(.string, .host(QuantityDatum.name))),
    ]
    var environment: Environment = Environment(
      functions: FunctionTable(FunctionTable.valueFunctions),
      variables: [("device", .object(ObjectType("kubernetes.DRADevice", fields: fields)))])
    environment.hasBindings = true
    return environment
  }()

  private let program: Program

  public init(_ source: String) throws(Invalid) {
    let program: Program
    do { program = try Self.environment.compile(source) } catch {
      throw Invalid(description: "compilation failed: \(error)")
    }
    guard program.type == .bool || program.type == .dynamic else {
      throw Invalid(description: "must evaluate to bool or the unknown type, not \(program.type)")
    }
    self.program = program
  }

  /// - Parameter device: what `variable(for:driver:)` returned.
  public func matches(_ device: Datum, _ meter: inout Meter) throws(EvaluationError) -> Bool {
    let result: Datum = try program.evaluate(["device": device], &meter)
    guard let isMatch: Bool = result.bool else {
      throw EvaluationError("CEL result of type \(result.typeName) could not be converted to bool")
    }
    return isMatch
  }

  /// A ResourceSlice's device as expressions see it. A name without a domain is in the driver's.
  public static func variable(for device: Value, driver: String) -> Datum {
    func byDomain(_ field: String, _ read: (Value) -> Datum?) -> Datum {
      var domains: [String: [String: Datum]] = [:]
      for member in device[field].members {
        let parts: [String] = member.key.split(separator: "/").map(String.init)
        domains[parts.count > 1 ? parts[0] : driver, default: [:]][parts.last ?? ""] = read(member.value)
      }
      return .map(
        TextMap(values: domains.mapValues { .map(TextMap(values: $0)) }, fallback: .map(TextMap(values: [:]))))
    }
    return .map(
      TextMap(values: [
        "driver": .string(driver), "allowMultipleAllocations": .bool(device["allowMultipleAllocations"] == true),
        "attributes": byDomain("attributes", attribute),
        "capacity": byDomain("capacity") { $0["value"].quantity.map { .host(QuantityDatum(quantity: $0)) } },
      ]))
  }

  private static func attribute(_ value: Value) -> Datum? {
    if let number: Int64 = value["int"].integer { return .int(number) }
    if let flag: Bool = value["bool"].bool { return .bool(flag) }
    if let text: String = value["version"].string { return try? .host(VersionDatum(text, isLenient: false)) }
    return value["string"].string.map(Datum.string)
  }
}
