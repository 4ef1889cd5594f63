/// A function that expressions may call, for arguments of certain types.
public struct Function: Sendable {
  public typealias Body = @Sendable (Arguments, inout Meter) throws(EvaluationError) -> Datum

  /// What a call costs before it is made.
  public enum Cost: Sendable {
    case one
    /// The first argument is read so many times.
    case reading(Double)
    /// All that is in the first argument is read.
    case elements
    /// The body pays by itself.
    case own
  }

  /// Qualified, as `optional.of`.
  public let name: String
  /// Called as `target.name()`; the target is the first argument.
  let isMember: Bool
  let parameters: [DataType]
  let result: DataType
  let cost: Cost
  let body: Body

  /// - Parameter target: what it is a member of; nil for a function that stands alone.
  public init(
    _ name: String, of target: DataType? = nil, _ parameters: DataType..., gives result: DataType,
    cost: Cost = .one, _ body: @escaping Body
  ) {
    self.name = name
    isMember = target != nil
    self.parameters = (target.map { [$0] } ?? []) + parameters
    self.result = result
    self.cost = cost
    self.body = body
  }

  func call(_ arguments: [Datum], _ meter: inout Meter) throws(EvaluationError) -> Datum {
    switch cost {
    case .one: try meter.pay(1)
    case .reading(let times): try meter.pay(reading: arguments.first?.size ?? 0, times: times)
    case .elements: try meter.pay(arguments.first?.readingCost() ?? 0)
    case .own: break
    }
    return try body(Arguments(all: arguments), &meter)
  }

  func admits(_ arguments: [Datum]) -> Bool {
    arguments.count == parameters.count
      && zip(parameters, arguments).allSatisfy { $0.admits($1) }
  }
}

/// What a function is called with. Their types have been looked at: a question for another one has an empty answer.
public struct Arguments: Sendable {
  public let all: [Datum]

  public subscript(index: Int) -> Datum { all[index] }
  public func text(_ index: Int) -> String { all[index].string ?? "" }
  public func int(_ index: Int) -> Int64 { all[index].int ?? 0 }
  public func list(_ index: Int) -> any DatumList { all[index].list ?? PlainList([]) }
  public func host<T: HostDatum>(_ index: Int, _: T.Type = T.self) throws(EvaluationError) -> T {
    guard case .host(let datum) = all[index], let own = datum as? T else {
      throw EvaluationError.noSuchOverload()
    }
    return own
  }
}

extension Datum {
  /// What reading all that is in it costs. Short strings and empty lists are free in Kubernetes; here a hundred of them
  /// cost one.
  ///
  /// - Throws: where there are too many values: a list that holds another one twice doubles them at no cost.
  fileprivate func readingCost() throws(EvaluationError) -> Int {
    var visited = 0
    let cost = try content(&visited)
    return max(cost, visited / 100)
  }

  private func content(_ visited: inout Int) throws(EvaluationError) -> Int {
    visited += 1
    if visited > Self.comparisons { throw .overBudget }
    switch self {
    case .string(let text): return text.utf8.count / 10
    case .bytes(let bytes): return bytes.count / 10
    case .list(let list):
      var cost = 0
      for index in 0..<list.count { cost += try list.element(at: index).content(&visited) }
      return cost
    default: return 1
    }
  }
}

/// Functions by their names.
public struct FunctionTable: Sendable {
  private var functions: [String: [Function]] = [:]
  /// The types of host values, which are names in expressions.
  private(set) var hostTypes: Set<String> = []

  public init(_ functions: [Function]) {
    for function in functions {
      self.functions[function.name, default: []].append(function)
      for case .host(let name) in function.parameters + [function.result] { hostTypes.insert(name) }
    }
  }

  subscript(name: String) -> [Function] { functions[name] ?? [] }
}
