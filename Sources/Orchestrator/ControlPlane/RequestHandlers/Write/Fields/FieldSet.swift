import KubeAPI
import Primitives

/// A set of an object's fields, as `managedFields` records it for each field manager.
///
/// A tree whose edges are path elements in their FieldsV1 form: `f:spec` for a field, `k:{"name":"c"}` for an element
/// of a list that is identified by keys, `v:"x"` for an element of a set. What the schema calls atomic is one leaf. A
/// path may be a member without the paths below it, and the other way round.
/// Source: Kubernetes documentation, "Server-Side Apply", and the schema's list types.
struct FieldSet: Sendable, Equatable {
  /// The path that ends here belongs to the set.
  var isMember: Bool
  var children: Children

  var isEmpty: Bool { !isMember && children.isEmpty }

  static let leaf = FieldSet(isMember: true)

  /// Puts a set below a path element, unless it is empty.
  mutating func add(_ child: FieldSet, at step: @autoclosure () -> String) {
    if !child.isEmpty { children[step()] = child }
  }

  // MARK: Combining

  mutating func formUnion(_ other: FieldSet) {
    if other.isMember { isMember = true }
    for (key, child) in other.children { children[key, default: FieldSet()].formUnion(child) }
  }

  /// This set without the exact paths in `other`. Their descendants stay.
  func subtracting(_ other: FieldSet) -> FieldSet {
    if other.children.isEmpty { return FieldSet(isMember: isMember && !other.isMember, children: children) }
    var set = FieldSet(isMember: isMember && !other.isMember)
    for (key, child) in children { set.add(other.children[key].map(child.subtracting) ?? child, at: key) }
    return set
  }

  func intersection(_ other: FieldSet) -> FieldSet {
    var set = FieldSet(isMember: isMember && other.isMember)
    for (key, child) in children {
      if let theirs = other.children[key] { set.add(child.intersection(theirs), at: key) }
    }
    return set
  }

  // Most writes leave most sets unchanged. The next two functions detect that directly in the FieldsV1 JSON
  // (`published`), without converting it to a `FieldSet`.

  /// Whether a path of this set is in the published one.
  func overlaps(_ published: Value) -> Bool {
    if isMember, Self.isMember(published) { return true }
    return children.contains { key, child in published.find(key).map(child.overlaps) ?? false }
  }

  /// Whether all paths of this set are in the published one.
  func isSubset(of published: Value) -> Bool {
    if isMember, !Self.isMember(published) { return false }
    return children.allSatisfy { key, child in published.find(key).map(child.isSubset) ?? false }
  }

  private static func isMember(_ published: Value) -> Bool { published.isEmpty || published.has(".") }

  // MARK: Text

  /// The paths as error messages print them, such as `.spec.containers[name="web"].image`. On each level, the members
  /// of that level come before deeper paths.
  var paths: [String] { paths(atMost: .max) }

  func paths(atMost limit: Int) -> [String] {
    var paths = children.filter(\.set.isMember).prefix(limit).map { Self.text(of: $0.key).abbreviatedPath }
    for (key, child) in children where paths.count < limit {
      let step = Self.text(of: key).abbreviatedPath
      paths += child.paths(atMost: limit - paths.count).map { (step + $0).abbreviatedPath }
    }
    return paths
  }

  /// How many paths there are.
  var count: Int { children.reduce(0) { $0 + ($1.set.isMember ? 1 : 0) + $1.set.count } }

  /// A path element as messages write it.
  static func text(of step: String) -> String {
    let rest = step.dropFirst(2)
    switch step.prefix(2) {
    case "k:":
      guard let fields = try? Value(json: String(rest)) else { return "[\(rest)]" }
      return "[" + fields.members.map { "\($0.key)=\($0.value.jsonString)" }.joined(separator: ",") + "]"
    case "v:": return "[=\(rest)]"
    default: return ".\(rest)"
    }
  }

  // MARK: FieldsV1

  /// The set as FieldsV1 JSON: an object whose keys are path elements.
  var value: Value {
    if children.isEmpty { return .object(Value.Object()) }
    var object = Value.Object(capacity: children.count + 1)
    if isMember { object.appendNew(".", .object(Value.Object())) }
    for (key, child) in children { object.appendNew(key, child.value) }
    return .object(object)
  }

  /// Parses FieldsV1 JSON. Any other value gives a set without children.
  init(_ value: Value) {
    self.init()
    for member in value.members {
      if member.key == "." {
        isMember = true
      } else {
        children[member.key] = FieldSet(member.value)
      }
    }
    if children.isEmpty { isMember = true }
  }

  init(isMember: Bool = false, children: Children = Children()) {
    self.isMember = isMember
    self.children = children
  }

  /// The path elements below a node, in order.
  ///
  /// Sets are made and taken apart at every write, and a node has few children: a sorted array costs a fraction of a
  /// dictionary.
  struct Children: Sendable, Equatable, Sequence {
    private struct Entry: Sendable, Equatable {
      let key: String
      var set: FieldSet
    }
    private var entries: [Entry] = []

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    private func place(of key: String) -> (index: Int, isFound: Bool) {
      let index = entries.partitioningIndex { $0.key >= key }
      return (index, index < entries.count && entries[index].key == key)
    }

    /// Assigning nil removes.
    subscript(key: String) -> FieldSet? {
      get {
        let place = place(of: key)
        return place.isFound ? entries[place.index].set : nil
      }
      set {
        let place = place(of: key)
        switch (newValue, place.isFound) {
        case (let set?, true): entries[place.index].set = set
        case (let set?, false): entries.insert(Entry(key: key, set: set), at: place.index)
        case (nil, true): entries.remove(at: place.index)
        case (nil, false): break
        }
      }
    }

    subscript(key: String, default standard: @autoclosure () -> FieldSet) -> FieldSet {
      get { self[key] ?? standard() }
      _modify {
        let place = place(of: key)
        if !place.isFound { entries.insert(Entry(key: key, set: standard()), at: place.index) }
        yield &entries[place.index].set
      }
    }

    func makeIterator() -> some IteratorProtocol<(key: String, set: FieldSet)> {
      entries.lazy.map { (key: $0.key, set: $0.set) }.makeIterator()
    }
  }
}
