import KubeAPI
import KubeSchema

/// Merges a partial object into a whole one by the kind's schema. It knows nothing of owners, and removes nothing.
enum StructuredMerge {
  enum Refusal: Error {
    /// See `problems`.
    case malformed([String])
    /// The paths of the atomic lists, maps and structs that the partial object sets.
    case atomic([String])
  }

  /// Merges a partial object, but rejects one that sets an atomic list, map or struct: replacing that value would drop
  /// what other writers put in it.
  static func merge(_ partial: Value, into live: Value, of resource: ResourceDefinition) throws(Refusal) -> Value {
    let shape = MergeShape(resource)
    var check = Check()
    check.visit(partial, shape, "")
    if !check.problems.isEmpty { throw .malformed(check.problems) }
    if !check.atomic.isEmpty { throw .atomic(check.atomic) }
    return merge(partial, into: live, shape)
  }

  /// - Parameter partial: it has no `problems`.
  static func merge(_ partial: Value, into live: Value, _ shape: MergeShape) -> Value {
    switch (live, partial) {
    case (.object(var object), .object), (.object(var object), .null):
      guard !object.isEmpty, shape.isGranular else { return partial }
      for member in partial.members {
        guard let place = shape.member(member.key) else { continue }
        object.set(member.key, to: merge(member.value, into: object[member.key], place))
      }
      return .object(object)
    case (.array(let items), .array), (.array(let items), .null):
      guard !items.isEmpty, shape.listType != .atomic else { return partial }
      return .array(merge(partial.elements, into: items, shape))
    default: return partial
    }
  }

  /// Merges two lists. Applied elements come in the applied order. Elements that only `live` has keep their order, and
  /// stay before the applied element that they preceded. A new element goes directly before the next element that both
  /// lists have.
  ///
  ///     live x a y b z    applied n a b   →   x n a y b z
  ///                       applied b a     →   x y b z a
  private static func merge(_ applied: [Value], into live: [Value], _ shape: MergeShape) -> [Value] {
    let steps = applied.map(shape.step(to:))
    let liveSteps = live.map(shape.step(to:))
    let isApplied = Set(steps)
    let places = Dictionary(grouping: live.indices) { liveSteps[$0] }
    var awaited = steps.filter { places[$0] != nil }[...]
    var result: [Value] = []
    var cursor = 0
    for (item, step) in zip(applied, steps) {
      while cursor < live.count, liveSteps[cursor] != awaited.first {
        let isForeign = !isApplied.contains(liveSteps[cursor])
        if isForeign { result.append(live[cursor]) }
        cursor += 1
        if !isForeign, awaited.isEmpty { break }
      }
      guard let own = places[step] else {
        result.append(item)
        continue
      }
      // One applied element replaces all that have its key.
      result.append(own.count == 1 ? merge(item, into: live[own[0]], shape.element) : item)
      awaited.removeFirst()
      cursor = min(cursor + 1, live.count)
    }
    return result + live.indices[cursor...].filter { !isApplied.contains(liveSteps[$0]) }.map { live[$0] }
  }

  /// Why a partial object can't be merged, in the words of Kubernetes: unknown fields, values of the wrong type, and
  /// list elements with a missing or duplicate key.
  static func problems(in partial: Value, _ shape: MergeShape) -> [String] {
    var check = Check()
    check.visit(partial, shape, "")
    return check.problems
  }

  /// Both lists hold at most `Value.Limits.strictErrors` texts.
  private struct Check {
    private(set) var problems: [String] = []
    private(set) var atomic: [String] = []

    private mutating func note(_ path: String, _ problem: String) {
      if problems.count < Value.Limits.strictErrors { problems.append("\(path.abbreviatedPath): \(problem)") }
    }

    private mutating func noteAtomic(_ path: String) {
      if atomic.count < Value.Limits.strictErrors { atomic.append(path) }
    }

    mutating func visit(_ value: Value, _ shape: MergeShape, _ path: @autoclosure () -> String) {
      switch (shape.form, value) {
      case (.map, .object(let object)), (.any, .object(let object)):
        let path = path().abbreviatedPath
        if !shape.isGranular { noteAtomic(path) }
        // Anything may be in a built-in kind's raw JSON.
        if shape.form == .any, !shape.isGranular { return }
        for member in object.members.sorted(by: { $0.key < $1.key }) {
          guard let place = shape.member(member.key) else {
            return note("\(path).\(member.key)", "field not declared in schema")
          }
          visit(member.value, place, "\(path).\(member.key)")
        }
      case (.list, .array(let items)), (.any, .array(let items)): visit(items, shape, path().abbreviatedPath)
      case (_, .null), (.any, _), (.string, .string), (.bool, .bool), (.number, .integer), (.number, .double): return
      case (.map, _): note(path(), "expected map, got &{\(value.goText)}")
      case (.list, _): note(path(), "expected list, got &{\(value.goText)}")
      case (.string, _): note(path(), "expected string, got &value.valueUnstructured{Value:\(value.goSyntax)}")
      case (.bool, _): note(path(), "expected boolean, got &{\(value.goText)}")
      case (.number, _): note(path(), "expected numeric (int or float), got \(value.goType)")
      case (.scalar, .array), (.scalar, .object): note(path(), "expected any scalar, got &{\(value.goText)}")
      case (.scalar, _): return
      }
    }

    private mutating func visit(_ items: [Value], _ shape: MergeShape, _ path: String) {
      if shape.listType == .atomic {
        // A list that the schema doesn't describe isn't reported as atomic, so it may be set.
        if shape.form == .list { noteAtomic(path) }
        for (index, item) in items.enumerated() { visit(item, shape.element, "\(path)[\(index)]") }
        return
      }
      var seen: Set<String> = []
      for (index, item) in items.enumerated() {
        let step = shape.step(to: item)
        if let problem = Self.keyProblem(of: item, step, shape) {
          return note(path, "element \(index): associative list \(problem)")
        }
        if !seen.insert(step).inserted { note(path, "duplicate entries for key \(FieldSet.text(of: step))") }
        visit(item, shape.element, path + FieldSet.text(of: step))
      }
    }

    private static func keyProblem(of item: Value, _ step: String, _ shape: MergeShape) -> String? {
      switch (shape.listType, item) {
      case (.map, .null): "with keys may not have a null element"
      case (.map, .object) where step == "k:{}":
        "with keys has an element that omits all key fields [\(shape.keys.map(quoted).joined(separator: " "))] "
          + "(and doesn't have default values for any key fields)"
      case (.map, .object): nil
      case (.map, _): "with keys may not have non-map elements"
      case (_, .null): "without keys has an element that's an explicit null"
      case (_, .object) where shape.element.form != .map: "without keys has an element that's a map type"
      default: nil
      }
    }
  }
}
