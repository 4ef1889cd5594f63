import KubeAPI
import KubeSchema

/// The fields that managedFields doesn't track in a write to a given resource or subresource.
struct UnownedFields: Sendable {
  /// The untracked top-level fields.
  private var top = Self.identity
  /// The untracked metadata fields, in addition to `bookkeeping`.
  private var metadata: [String] = []

  private static let identity = ["apiVersion", "kind"]
  private static let bookkeeping = [
    "name", "namespace", "uid", "resourceVersion", "generation", "creationTimestamp", "managedFields",
    "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink",
  ]
  private static let identityAndStatus = identity + ["status"]
  private static let identityAndSpec = identity + ["spec"]

  /// Only the `identity` and `bookkeeping` fields.
  init() {}

  /// The `identity` and `bookkeeping` fields, plus the fields that the kind discards in a write to this subresource.
  /// Owning a discarded field would cause conflicts with the managers that can write it.
  init(of resource: ResourceDefinition, subresource: String) {
    if subresource == "status" {
      top = Self.identityAndSpec
      if resource.structure == nil { metadata = resource.strategy.metadataFixedInStatus }
    } else if subresource != "approval", resource.hasStatus {
      top = Self.identityAndStatus
    }
  }

  /// A set without these fields, and without `metadata` itself.
  func removed(from set: FieldSet) -> FieldSet {
    var set = set
    set.isMember = false
    for name in top { set.children["f:" + name] = nil }
    guard var own = set.children["f:metadata"] else { return set }
    own.isMember = false
    for name in Self.bookkeeping + metadata { own.children["f:" + name] = nil }
    set.children["f:metadata"] = own.isEmpty ? nil : own
    return set
  }

  fileprivate func skips(_ name: String, at level: FieldChanges.Level) -> Bool {
    switch level {
    case .top: top.contains(name)
    case .metadata: Self.bookkeeping.contains(name) || metadata.contains(name)
    case .below: false
    }
  }
}

/// How two states of an object differ, field by field. Every write pays for this walk: it stops where values are equal.
struct FieldChanges: Sendable {
  /// New fields, and those with another value.
  private(set) var changed = FieldSet()
  private(set) var removed = FieldSet()

  var isEmpty: Bool { changed.isEmpty && removed.isEmpty }

  fileprivate enum Level { case top, metadata, below }

  private init() {}

  /// - Parameters:
  ///   - old: null for an object that is being created.
  ///   - isApplied: `new` holds a configuration as it was sent, in which a zero is a value.
  init(from old: Value, to new: Value, _ shape: MergeShape, without unowned: UnownedFields, isApplied: Bool = false) {
    self = Walk(unowned: unowned, isApplied: isApplied).members(.some(old), .some(new), shape, at: .top)
  }

  private mutating func add(_ child: FieldChanges, at step: @autoclosure () -> String) {
    if child.isEmpty { return }
    let step = step()
    changed.add(child.changed, at: step)
    removed.add(child.removed, at: step)
  }

  /// Here `.none` is a missing value, and null is a value.
  private struct Walk {
    enum Limits {
      /// Lists up to this length are matched by position if possible. That takes quadratic time, but builds no key
      /// strings.
      static let shortList = 16
    }

    let unowned: UnownedFields
    let isApplied: Bool

    private func values(_ old: Value?, _ new: Value?, _ shape: MergeShape) -> FieldChanges {
      if old == new { return FieldChanges() }
      let (before, after) = (old ?? .null, new ?? .null)
      var changes = FieldChanges()
      var isWhole = true
      if hasMembers(before) || hasMembers(after), shape.isGranular {
        changes = members(old, new, shape, at: .below)
        isWhole = isOtherType(before) || isOtherType(after)
      } else if !before.elements.isEmpty || !after.elements.isEmpty, shape.listType != .atomic {
        changes = elements(before.elements, after.elements, shape)
        isWhole = false
      }
      if case .none = new {
        changes.removed.isMember = true
      } else if isWhole || old == .none {
        changes.changed.isMember = true
      }
      return changes
    }

    private func hasMembers(_ value: Value) -> Bool { value.object?.isEmpty == false }
    private func isOtherType(_ value: Value) -> Bool { value.object == nil && !value.isNull }

    func members(_ old: Value?, _ new: Value?, _ shape: MergeShape, at level: Level) -> FieldChanges {
      var changes = FieldChanges()
      let (before, after) = (old ?? .null, new ?? .null)
      func compare(_ name: String, _ one: Value?, _ other: Value?) {
        if unowned.skips(name, at: level) { return }
        let isMetadata = level == .top && name == "metadata"
        guard isMetadata || one != other, let place = shape.member(name) else { return }
        var (one, other) = (one, other)
        if place.omitsZero {
          if one?.isZero == true { one = .none }
          if other?.isZero == true, !isApplied { other = .none }
        }
        if one == .none, level == .top || before.object != nil { one = shape.implied(name) }
        if other == .none, after.object != nil { other = shape.implied(name) }
        changes.add(
          isMetadata ? members(one, other, place, at: .metadata) : values(one, other, place), at: "f:" + name)
      }
      var shared = 0
      for member in after.membersForSets {
        let one = before.find(member.key)
        if case .some = one { shared += 1 }
        compare(member.key, one, .some(member.value))
      }
      if shared == before.members.count { return changes }
      for member in before.membersForSets where !after.has(member.key) {
        compare(member.key, .some(member.value), .none)
      }
      return changes
    }

    private func elements(_ old: [Value], _ new: [Value], _ shape: MergeShape) -> FieldChanges {
      var changes = FieldChanges()
      let place = shape.element
      if areAligned(old, new, shape) {
        for (one, other) in zip(old, new) {
          changes.add(values(.some(one), .some(other), place), at: shape.step(to: other))
        }
        return changes
      }
      let (before, after) = (shape.grouped(old), shape.grouped(new))
      for step in Set(before.keys).union(after.keys).sorted() {
        let (ones, others) = (before[step] ?? [], after[step] ?? [])
        if ones == others { continue }
        // Elements with the same key are indistinguishable, so together they count as one value.
        var child = values(ones.count == 1 ? ones.first : .none, others.count == 1 ? others.first : .none, place)
        if others.count > 1 {
          child.changed.isMember = true
        } else if ones.count > 1 {
          child.removed.isMember = true
        }
        changes.add(child, at: step)
      }
      return changes
    }

    /// Whether two short lists have the same keys in the same order, each once, as conditions mostly do.
    private func areAligned(_ old: [Value], _ new: [Value], _ shape: MergeShape) -> Bool {
      guard old.count == new.count, old.count <= Limits.shortList, shape.listType == .map else { return false }
      let keys = shape.keys
      func match(_ one: Value, _ other: Value) -> Bool { keys.allSatisfy { one[$0] == other[$0] } }
      return new.indices.allSatisfy { index in
        match(old[index], new[index]) && !new[..<index].contains { match($0, new[index]) }
      }
    }
  }
}
