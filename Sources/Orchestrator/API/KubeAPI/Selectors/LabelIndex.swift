/// Finds the objects that a selector may match, without reading the others.
///
/// An object is filed under each of its labels. For `app=web,env=prod`, the index returns the shorter of the two lists.
/// A selector without `=` or `in` gets the whole namespace. ``SelectorIndex`` answers the opposite question.
public struct LabelIndex<ID: Hashable & Sendable>: Sendable {
  private var lists: LabelLists<ID> = LabelLists()

  public init() {}

  public mutating func insert(_ id: ID, labels: Value, in namespace: String) {
    lists.insert(id, under: IndexedLabel.all(of: labels, in: namespace))
  }

  /// - Parameter labels: those with which the object was inserted.
  public mutating func remove(_ id: ID, labels: Value, in namespace: String) {
    lists.remove(id, under: IndexedLabel.all(of: labels, in: namespace))
  }

  /// Returns each matching object once, in no order, possibly along with other objects of the namespace. The caller
  /// applies the selector.
  public func candidates(for selector: LabelSelector, in namespace: String) -> [ID] {
    lists.ids(under: lists.rarestLabels(of: selector, in: namespace))
  }
}

/// Finds the selectors that match an object's labels, without trying the others.
///
/// A selector is filed under one label that it requires: the one with the fewest selectors so far. So a label that all
/// applications share collects few of them.
public struct SelectorIndex<ID: Hashable & Sendable>: Sendable {
  private var lists: LabelLists<ID> = LabelLists()
  private var entries: [ID: (selector: LabelSelector, labels: [IndexedLabel])] = [:]

  public init() {}

  /// Adds a selector, or replaces the one with this ID.
  public mutating func insert(_ id: ID, selector: LabelSelector, in namespace: String) {
    remove(id)
    let labels: [IndexedLabel] = lists.rarestLabels(of: selector, in: namespace)
    lists.insert(id, under: labels)
    entries[id] = (selector, labels)
  }

  public mutating func remove(_ id: ID) {
    if let entry = entries.removeValue(forKey: id) { lists.remove(id, under: entry.labels) }
  }

  /// In no order.
  public func matching(_ labels: Value, in namespace: String) -> [ID] {
    candidates(for: labels, in: namespace).filter { entries[$0]?.selector.matches(labels) == true }
  }

  func candidates(for labels: Value, in namespace: String) -> [ID] {
    entries.isEmpty ? [] : lists.ids(under: IndexedLabel.all(of: labels, in: namespace))
  }
}

private struct IndexedLabel: Hashable {
  let namespace: String
  /// Nil for the label that every object of the namespace has.
  var key: String?
  var value: String?

  static func all(of labels: Value, in namespace: String) -> [IndexedLabel] {
    labels.members.map { IndexedLabel(namespace: namespace, key: $0.key, value: $0.value.string) }
      + [IndexedLabel(namespace: namespace)]
  }
}

private struct LabelLists<ID: Hashable & Sendable> {
  /// No set is empty.
  private var lists: [IndexedLabel: Set<ID>] = [:]

  mutating func insert(_ id: ID, under labels: [IndexedLabel]) {
    for label in labels { lists[label, default: []].insert(id) }
  }

  mutating func remove(_ id: ID, under labels: [IndexedLabel]) {
    for label in labels { lists.remove(id, at: label) }
  }

  func ids(under labels: [IndexedLabel]) -> [ID] { labels.flatMap { lists[$0] ?? [] } }

  /// The labels with the fewest entries such that every matching object has exactly one of them.
  func rarestLabels(of selector: LabelSelector, in namespace: String) -> [IndexedLabel] {
    if selector.matchesNothing { return [] }
    var best: (labels: [IndexedLabel], count: Int) = ([IndexedLabel(namespace: namespace)], .max)
    for requirement in selector.requirements where requirement.operator == .equals || requirement.operator == .in {
      let labels: [IndexedLabel] = requirement.values.map {
        IndexedLabel(namespace: namespace, key: requirement.key, value: $0)
      }
      let count: Int = labels.reduce(0) { $0 + (lists[$1]?.count ?? 0) }
      if count < best.count { best = (labels, count) }
    }
    return best.labels
  }
}

extension Dictionary where Value: SetAlgebra {
  /// Removes a member from a key's set, and the key with its last member.
  @inlinable
  package mutating func remove(_ member: Value.Element, at key: Key) {
    guard let position: Index = index(forKey: key) else { return }
    values[position].remove(member)
    if values[position].isEmpty { remove(at: position) }
  }
}
