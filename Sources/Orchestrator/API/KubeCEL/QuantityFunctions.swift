import CEL
import KubeAPI

struct QuantityDatum: HostDatum {
  static let name = "kubernetes.Quantity"

  let quantity: Quantity

  func isEqual(to other: any HostDatum) -> Bool { (other as? QuantityDatum)?.quantity == quantity }
}

extension FunctionTable {
  /// Source: Kubernetes, "Kubernetes quantity library".
  static let quantities: [Function] = {
    let type = DataType.host(QuantityDatum.name)
    @Sendable func read(_ arguments: Arguments, _ index: Int = 0) throws(EvaluationError)
      -> Quantity
    {
      let datum: QuantityDatum = try arguments.host(index)
      return datum.quantity
    }
    func compare(
      _ name: String, gives result: DataType,
      _ answer: @escaping @Sendable (Quantity, Quantity) -> Datum
    ) -> Function {
      Function(name, of: type, type, gives: result) { (arguments, _) throws(EvaluationError) in
        answer(try read(arguments), try read(arguments, 1))
      }
    }
    func compute(
      _ name: String, _ operation: @escaping @Sendable (Quantity, Quantity) -> Quantity
    ) -> [Function] {
      [
        compare(name, gives: type) { .host(QuantityDatum(quantity: operation($0, $1))) },
        Function(name, of: type, .int, gives: type) { (arguments, _) throws(EvaluationError) in
          let sum = operation(try read(arguments), Quantity(arguments.int(1)))
          return .host(QuantityDatum(quantity: sum))
        },
      ]
    }
    let sign: Function.Body = { (arguments, _) throws(EvaluationError) in
      .int(Int64(try read(arguments).nanoUnits.signum()))
    }
    return [
      Function("quantity", .string, gives: type, cost: .reading(1)) {
        (arguments, _) throws(EvaluationError) in
        do throws(QuantityError) {
          return .host(QuantityDatum(quantity: try Quantity(arguments.text(0))))
        } catch {
          throw EvaluationError(error.message)
        }
      },
      Function("isQuantity", .string, gives: .bool, cost: .reading(1)) { arguments, _ in
        .bool((try? Quantity(arguments.text(0))) != nil)
      },
      Function("sign", type, gives: .int, sign), Function("sign", of: type, gives: .int, sign),
      Function("isInteger", of: type, gives: .bool) { (arguments, _) throws(EvaluationError) in
        .bool(try read(arguments).isWhole)
      },
      Function("asInteger", of: type, gives: .int) { (arguments, _) throws(EvaluationError) in
        let quantity = try read(arguments)
        guard quantity.isWhole else {
          throw EvaluationError("cannot convert value to integer")
        }
        return .int(quantity.value)
      },
      Function("asApproximateFloat", of: type, gives: .double) {
        (arguments, _) throws(EvaluationError) in
        .double(Double(try read(arguments).nanoUnits) / 1e9)
      },
      compare("isGreaterThan", gives: .bool) { .bool($0 > $1) },
      compare("isLessThan", gives: .bool) { .bool($0 < $1) },
      compare("compareTo", gives: .int) { .int($0 < $1 ? -1 : $0 == $1 ? 0 : 1) },
    ] + compute("add") { $0 + $1 } + compute("sub") { $0 - $1 }
  }()
}
