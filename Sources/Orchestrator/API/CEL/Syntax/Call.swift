/// A call as it was written, which may be a macro: one that stands for something else than a function.
struct Call {
  let name: String
  let target: Node?
  let arguments: [Node]
  /// Of its bracket.
  let offset: Int

  /// - Throws: where a macro's arguments aren't what it takes.
  func expanded(hasBindings: Bool = false) throws(CompilationError.Issue) -> Node.Kind {
    if hasBindings, name == "bind", target?.qualifiedName == "cel", arguments.count == 3 {
      // It stands for `optional.of(value).optMap(name, body).value()`.
      let value: Node = Node(offset, .call("of", of: Node(offset, .name("optional")), [arguments[1]]))
      return .call("value", of: Node(offset, try fold(Macro(kind: .optionalMap), over: value)), [])
    }
    if name == "has", target == nil, arguments.count == 1 {
      guard case .select(let operand, let field, isOptional: false) = arguments[0].kind else {
        throw .init(offset: arguments[0].offset, message: "invalid argument to has() macro")
      }
      return .presence(operand, field)
    }
    if let target, let macro = Self.macros["\(name)/\(arguments.count)"] {
      return try fold(macro, over: target)
    }
    return .call(name, of: target, arguments)
  }

  private struct Macro {
    let kind: Node.Fold.Kind
    /// How many arguments are names.
    var names = 1
    /// The argument behind the names says which elements count.
    var isFiltered = false
  }

  /// By name and number of arguments.
  private static let macros: [String: Macro] = [
    "all/2": Macro(kind: .all), "all/3": Macro(kind: .all, names: 2),
    "exists/2": Macro(kind: .exists), "exists/3": Macro(kind: .exists, names: 2),
    "exists_one/2": Macro(kind: .existsOne), "exists_one/3": Macro(kind: .existsOne, names: 2),
    "existsOne/2": Macro(kind: .existsOne), "existsOne/3": Macro(kind: .existsOne, names: 2),
    "filter/2": Macro(kind: .filter),
    "map/2": Macro(kind: .map), "map/3": Macro(kind: .map, isFiltered: true),
    "transformList/3": Macro(kind: .map, names: 2),
    "transformList/4": Macro(kind: .map, names: 2, isFiltered: true),
    "transformMap/3": Macro(kind: .transformMap, names: 2),
    "transformMap/4": Macro(kind: .transformMap, names: 2, isFiltered: true),
    "transformMapEntry/3": Macro(kind: .transformMapEntry, names: 2),
    "transformMapEntry/4": Macro(kind: .transformMapEntry, names: 2, isFiltered: true),
    "sortBy/2": Macro(kind: .sortBy),
    "optMap/2": Macro(kind: .optionalMap), "optFlatMap/2": Macro(kind: .optionalFlatMap),
  ]

  private func fold(_ macro: Macro, over range: Node) throws(CompilationError.Issue) -> Node.Kind {
    var names: [String] = []
    for argument in arguments.prefix(macro.names) {
      guard case .name(let name) = argument.kind, !name.hasPrefix(".") else {
        throw .init(offset: argument.offset, message: "argument must be a simple name")
      }
      names.append(name)
    }
    return .fold(
      Node.Fold(
        kind: macro.kind, range: range, names: names,
        condition: macro.isFiltered ? arguments[macro.names] : nil,
        body: arguments[arguments.count - 1]))
  }
}
