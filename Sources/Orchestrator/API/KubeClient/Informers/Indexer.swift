import KubeAPI
import Primitives

/// An informer's objects, by key and by any number of indexes.
///
/// Each object has a slot in one array, and the indexes hold slots. That takes an eighth of the memory of keys, and
/// reading an index hashes no names.
struct Indexer {
  private typealias Slot = Int32

  private struct Index {
    let name: String
    let function: Informer.IndexFunction
    var slots: [String: Set<Slot>] = [:]

    /// A null `old` means that the object is added, a null `new` that it is removed.
    mutating func move(_ slot: Slot, from old: Value, to new: Value) {
      let before = old.isNull ? [] : function(old)
      let after = new.isNull ? [] : function(new)
      // Most updates don't change the object's index values.
      if before == after { return }
      for value in before { slots.remove(slot, at: value) }
      for value in after { slots[value, default: []].insert(slot) }
    }
  }

  private var slots: [ObjectKey: Slot] = [:]
  /// Indexed by slot. The slots in `freeSlots` hold null.
  private var objects: [Value] = []
  private var freeSlots: [Slot] = []
  private var indexes: [Index] = []
  private var labels: LabelIndex<Slot>?
  private var selectors: SelectorIndex<Slot> = SelectorIndex()
  private var selector: Informer.SelectorFunction?

  var keys: some Collection<ObjectKey> { slots.keys }

  /// In no order.
  var all: [Value] { slots.values.map { objects[Int($0)] } }

  subscript(key: ObjectKey) -> Value? { slots[key].map { objects[Int($0)] } }

  /// The objects that an index has under a value, in no order.
  func objects(index name: String, _ value: String) -> [Value] {
    indexes.first { $0.name == name }?.slots[value]?.map { objects[Int($0)] } ?? []
  }

  func contains(index name: String, _ value: String) -> Bool { indexes.first { $0.name == name }?.slots[value] != nil }

  /// The first call builds the index of labels, so that only kinds which are searched pay for one.
  mutating func objects(in namespace: String, matching selector: LabelSelector) -> [Value] {
    if labels == nil {
      labels = LabelIndex()
      for slot in slots.values { moveLabels(of: slot, from: .null, to: objects[Int(slot)]) }
    }
    return (labels?.candidates(for: selector, in: namespace) ?? []).map { objects[Int($0)] }
      .filter { selector.matches(AnyObjectView($0).labels) }
  }

  func objects(selecting labels: Value, in namespace: String) -> [Value] {
    invariant(selector != nil, "the selectors of this kind are not indexed")
    return selectors.matching(labels, in: namespace).map { objects[Int($0)] }
  }

  mutating func indexSelectors(_ function: @escaping Informer.SelectorFunction) {
    selector = function
    for slot in slots.values { moveSelector(of: slot, from: .null, to: objects[Int(slot)]) }
  }

  /// Adds an index, or replaces the one of that name.
  mutating func addIndex(_ name: String, _ function: @escaping Informer.IndexFunction) {
    var index = Index(name: name, function: function)
    for slot in slots.values { index.move(slot, from: .null, to: objects[Int(slot)]) }
    indexes.removeAll { $0.name == name }
    indexes.append(index)
  }

  /// - Returns: the object previously stored at the key, if any.
  mutating func update(_ object: Value, at key: ObjectKey) -> Value? {
    if let slot = slots[key] { return .some(replace(slot, by: object)) }
    let slot = freeSlots.popLast() ?? Slot(objects.count)
    if slot == objects.count { objects.append(.null) }
    slots[key] = slot
    replace(slot, by: object)
    return .none
  }

  @discardableResult
  mutating func remove(_ key: ObjectKey) -> Value? {
    guard let slot = slots.removeValue(forKey: key) else { return .none }
    freeSlots.append(slot)
    return .some(replace(slot, by: .null))
  }

  @discardableResult
  private mutating func replace(_ slot: Slot, by object: Value) -> Value {
    let old = objects[Int(slot)]
    objects[Int(slot)] = object
    for index in indexes.indices { indexes[index].move(slot, from: old, to: object) }
    if labels != nil { moveLabels(of: slot, from: old, to: object) }
    moveSelector(of: slot, from: old, to: object)
    return old
  }

  private mutating func moveLabels(of slot: Slot, from old: Value, to new: Value) {
    let (before, after): (AnyObjectView, AnyObjectView) = (AnyObjectView(old), AnyObjectView(new))
    if old.isNull == new.isNull, before.labels == after.labels { return }
    if !old.isNull { labels?.remove(slot, labels: before.labels, in: before.namespace) }
    if !new.isNull { labels?.insert(slot, labels: after.labels, in: after.namespace) }
  }

  private mutating func moveSelector(of slot: Slot, from old: Value, to new: Value) {
    guard let selector else { return }
    if new.isNull {
      selectors.remove(slot)
    } else if old.isNull || old["spec"]["selector"] != new["spec"]["selector"] {
      selectors.insert(slot, selector: selector(new), in: AnyObjectView(new).namespace)
    }
  }
}
