/// Finds a type's fields by their names.
///
/// Each member of an object is looked up several times on its way into the store. To hash a whole name takes longer
/// than all the rest of that, so names are told apart by their length, their first letter and their last one, and then
/// compared.
struct FieldNames: Sendable {
  /// Custom kinds may have more, and names that are hard to tell apart: these are hashed.
  private static let most = 64

  private let names: [String]
  /// Where in `names` one may be, by its mark; negative for nowhere. If another one is there, the next slot tells. Half
  /// of them are free at least.
  private let slots: [Int8]
  /// Of many names.
  private let places: [String: Int]

  init(_ names: [String]) {
    self.names = names
    guard names.count <= Self.most else {
      slots = []
      places = Dictionary(names.enumerated().map { ($1, $0) }, uniquingKeysWith: { first, _ in first })
      return
    }
    places = [:]
    var count = 4
    while count < 2 * names.count { count *= 2 }
    var slots = [Int8](repeating: -1, count: count)
    for (place, name) in names.enumerated() {
      var slot = Self.mark(name) & (count - 1)
      while slots[slot] >= 0 { slot = (slot + 1) & (count - 1) }
      slots[slot] = Int8(place)
    }
    self.slots = slots
  }

  /// The place of a name, the first one if it is there several times.
  func place(of name: String) -> Int? {
    if slots.isEmpty { return places[name] }
    var slot = Self.mark(name) & (slots.count - 1)
    while slots[slot] >= 0 {
      let place = Int(slots[slot])
      if names[place] == name { return place }
      slot = (slot + 1) & (slots.count - 1)
    }
    return nil
  }

  private static func mark(_ name: String) -> Int {
    let units = name.utf8
    guard let first = units.first, let last = units.last else { return 0 }
    return units.count + 7 * Int(first) + 31 * Int(last)
  }
}
