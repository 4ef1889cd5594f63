extension FunctionTable {
  /// All functions that need nothing of the host.
  public static let standard = FunctionTable(standardFunctions)

  public static let standardFunctions =
    basics + conversions + moments + texts + patterns + lists + sets + optionals

  static let anything = DataType.parameter(0)

  /// Source: the CEL specification, "List of Standard Definitions".
  private static let basics: [Function] =
    [DataType.string, .bytes, .list(anything), .map(anything, .parameter(1))].flatMap { type in
      let body: Function.Body = { (arguments, _) throws(EvaluationError) in
        .int(Int64(arguments[0].size))
      }
      return [
        Function("size", type, gives: .int, body), Function("size", of: type, gives: .int, body),
      ]
    } + [
      Function("dyn", anything, gives: .dynamic) { arguments, _ in arguments[0] },
      Function("type", anything, gives: .type(anything)) { arguments, _ in
        .type(arguments[0].typeName)
      },
      Function("startsWith", of: .string, .string, gives: .bool, cost: .reading(1)) {
        arguments, _ in
        .bool(arguments.text(0).utf8.starts(with: arguments.text(1).utf8))
      },
      Function("endsWith", of: .string, .string, gives: .bool, cost: .reading(1)) { arguments, _ in
        .bool(arguments.text(0).utf8.reversed().starts(with: arguments.text(1).utf8.reversed()))
      },
      Function("contains", of: .string, .string, gives: .bool, cost: .own) {
        (arguments, meter) throws(EvaluationError) in
        let costs = [0, 1].map { Meter.cost(ofReading: arguments[$0].size) }
        try meter.pay(costs[0] * costs[1])
        return .bool(
          Texts.find(arguments.text(1), in: Array(arguments.text(0).utf8), from: 0) != nil)
      },
    ]

  // MARK: Conversions

  private static func conversion(
    _ name: String, _ type: DataType, from types: [DataType],
    _ convert: @escaping @Sendable (Datum) throws(EvaluationError) -> Datum?
  ) -> [Function] {
    types.map { given in
      Function(
        name, given, gives: type, cost: type == .string && given == .bytes ? .reading(1) : .one
      ) {
        (arguments, _) throws(EvaluationError) in
        guard let result = try convert(arguments[0]) else {
          throw .conversion(from: arguments[0], to: type.runtimeName)
        }
        return result
      }
    }
  }

  private static let conversions =
    conversion("int", .int, from: [.int, .uint, .double, .string, .timestamp, .duration]) {
      (datum) throws(EvaluationError) in
      switch datum {
      case .int: return datum
      case .uint(let number): return .int(try exactly(number, .integerOverflow))
      case .double(let number):
        return .int(try exactly(number.rounded(.towardZero), .integerOverflow))
      case .string(let text): return Int64(text).map(Datum.int)
      case .timestamp(let moment): return .int(moment.secondsSinceEpoch)
      case .duration(let nanoseconds): return .int(nanoseconds)
      default: return nil
      }
    }
    + conversion("uint", .uint, from: [.int, .uint, .double, .string]) {
      (datum) throws(EvaluationError) in
      switch datum {
      case .int(let number): return .uint(try exactly(number, .unsignedOverflow))
      case .uint: return datum
      case .double(let number):
        return .uint(try exactly(number.rounded(.towardZero), .unsignedOverflow))
      case .string(let text): return UInt64(text).map(Datum.uint)
      default: return nil
      }
    }
    + conversion("double", .double, from: [.int, .uint, .double, .string]) { datum in
      switch datum {
      case .int(let number): .double(Double(number))
      case .uint(let number): .double(Double(number))
      case .double: datum
      case .string(let text): Double(text).map(Datum.double)
      default: nil
      }
    }
    + conversion("bool", .bool, from: [.bool, .string]) { datum in
      if ["1", "t", "T", "TRUE", "true", "True"].contains(datum.string) { return .bool(true) }
      if ["0", "f", "F", "FALSE", "false", "False"].contains(datum.string) { return .bool(false) }
      return datum.bool.map(Datum.bool)
    }
    + conversion("bytes", .bytes, from: [.bytes, .string]) { datum in
      datum.string.map { .bytes(Array($0.utf8)) } ?? datum
    }
    + conversion(
      "string", .string,
      from: [.bool, .int, .uint, .double, .string, .bytes, .timestamp, .duration]
    ) { (datum) throws(EvaluationError) in
      guard case .bytes(let bytes) = datum else { return .string(datum.plainText) }
      guard let text = String(validating: bytes, as: UTF8.self) else {
        throw EvaluationError("invalid UTF-8 in bytes, cannot convert to string")
      }
      return .string(text)
    }
    + conversion("timestamp", .timestamp, from: [.timestamp, .string, .int]) {
      (datum) throws(EvaluationError) in
      if let seconds = datum.int { return .timestamp(try Moment(checked: seconds)) }
      return datum.string.map { Moment($0).map(Datum.timestamp) } ?? datum
    }
    + conversion("duration", .duration, from: [.duration, .string]) { datum in
      datum.string.map { Span.parse($0).map { .duration(nanoseconds: $0) } } ?? datum
    }

  private static func exactly<T: FixedWidthInteger>(
    _ number: some BinaryInteger, _ overflow: EvaluationError
  ) throws(EvaluationError) -> T {
    guard let result = T(exactly: number) else { throw overflow }
    return result
  }

  private static func exactly<T: FixedWidthInteger>(
    _ number: Double, _ overflow: EvaluationError
  ) throws(EvaluationError) -> T {
    guard let result = T(exactly: number) else { throw overflow }
    return result
  }
}

extension DataType {
  /// The name of the type as its values tell it.
  fileprivate var runtimeName: String {
    switch self {
    case .duration: TypeNames.duration
    case .timestamp: TypeNames.timestamp
    default: description
    }
  }
}
