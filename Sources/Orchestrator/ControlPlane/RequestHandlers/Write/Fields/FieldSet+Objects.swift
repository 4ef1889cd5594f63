import KubeAPI
import KubeSchema

extension MergeShape {
  /// The path element of an element of this list, which is a set or has keys. A key that is left out has its default,
  /// as it will have once it is stored.
  func step(to item: Value) -> String {
    guard listType == .map else { return "v:" + item.jsonString }
    var fields = Value.Object()
    for name in keys.sorted() { fields[name] = item[name].isNull ? element.defaultKey(name) : item[name] }
    return "k:" + Value.object(fields).jsonString
  }

  /// The elements of this list by their path elements. Stored lists may have a key twice, as `env` and `ports` do.
  func grouped(_ items: [Value]) -> [String: [Value]] { Dictionary(grouping: items, by: step(to:)) }

  /// The schema of the child that a path element names; nil if the schema has no such child.
  fileprivate func place(at step: String) -> MergeShape? {
    step.hasPrefix("f:") ? member(String(step.dropFirst(2))) : element
  }
}

extension Value {
  /// The members, sorted by key if there are many. Building a `FieldSet` takes linear time from sorted members, and
  /// quadratic time from unsorted ones.
  var membersForSets: [Object.Member] { members.count > 64 ? members.sorted { $0.key < $1.key } : members }
}

extension FieldSet {
  /// The fields that a value has an opinion about. A declared map or list is owned through its parts; only an empty map
  /// or a null is owned itself.
  init(of value: Value, _ shape: MergeShape) {
    self.init()
    switch value {
    case .object where shape.isGranular:
      for member in value.membersForSets {
        guard let place = shape.member(member.key) else { continue }
        var child = FieldSet(of: member.value, place)
        if !place.isDeclared || member.value == [:] { child.isMember = true }
        add(child, at: "f:" + member.key)
      }
    case .array(let items) where shape.listType != .atomic:
      for (step, twins) in shape.grouped(items).sorted(by: { $0.key < $1.key }) {
        var child = twins.count == 1 ? FieldSet(of: twins[0], shape.element) : FieldSet()
        child.isMember = true
        children[step] = child
      }
    default: isMember = true
    }
  }

  /// This set plus each declared map and list that contains one of its paths.
  ///
  /// - Parameter includesUndeclared: whether to add the maps and lists that the schema doesn't declare, too.
  func withParents(_ shape: MergeShape, includesUndeclared: Bool = false) -> FieldSet {
    var set = self
    for (step, child) in children where !child.children.isEmpty {
      guard let place = shape.place(at: step) else { continue }
      var child = child.withParents(place, includesUndeclared: includesUndeclared)
      if place.isDeclared || includesUndeclared && step.hasPrefix("f:") { child.isMember = true }
      set.children[step] = child
    }
    return set
  }

  /// Adapts a stored set to the current schema. A manager that owned part of a value that is now atomic owns the whole
  /// value. List keys are re-encoded: an earlier release wrote null for a key with a default, and kube-apiserver
  /// escapes different characters.
  func reconciled(with shape: MergeShape) -> FieldSet {
    if children.isEmpty { return self }
    if shape.form == .list ? shape.listType == .atomic : !shape.isGranular { return .leaf }
    var set = FieldSet(isMember: isMember)
    for (step, child) in children {
      var current = step
      if shape.form == .list, !step.hasPrefix("f:"), step.hasPrefix("k:") == (shape.listType == .map),
        let item = try? Value(json: String(step.dropFirst(2)))
      {
        current = shape.step(to: item)
      }
      set.children[current, default: FieldSet()].formUnion(shape.place(at: step).map(child.reconciled) ?? child)
    }
    return set
  }

  /// A value without this set's members. A map or list that loses all its parts becomes null.
  func removed(from value: Value, _ shape: MergeShape) -> Value {
    func rest(of item: Value, at step: String, _ place: MergeShape?) -> Value? {
      guard let child = children[step], let place else { return .some(item) }
      if child.isMember { return .none }
      return .some(child.removed(from: item, place))
    }
    if children.isEmpty { return value }
    switch value {
    case .object(let object) where shape.isGranular:
      var kept = Value.Object()
      for member in object.members {
        if let item = rest(of: member.value, at: "f:" + member.key, shape.member(member.key)) {
          kept.set(member.key, to: item)
        }
      }
      return kept.isEmpty ? .null : .object(kept)
    case .array(let items) where shape.listType != .atomic:
      let kept = items.compactMap { rest(of: $0, at: shape.step(to: $0), shape.element) }
      return kept.isEmpty ? .null : .array(kept)
    default: return value
    }
  }
}
