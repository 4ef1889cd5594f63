import EtcdWire
import Primitives

// Who is to hear of what
// ======================
//
// A batch of the log makes thousands of events, and there may be thousands of watchers; most pairs
// have nothing to do with each other, and where they do, many watchers want the same. So:
//
// - Watchers that ask for the same (range, filters, previous or not) form a *group*, and are
//   matched as one. A delivery names all of them.
// - Groups are found through an interval index, by the event's key.
// - An event is encoded when the first group wants it, at most twice (with and without the previous
//   record), into arrays that all deliveries of the batch share.
//
// Events of one revision stay together: a batch holds whole revisions, and a delivery has all of
// the batch that its watchers want.

/// Some watchers of equal wishes, and what they get of one batch.
public struct WatchDelivery: Sendable {
  public var watchers: WatcherList
  public var events: EventRun

  public init(watchers: WatcherList, events: EventRun) {
    self.watchers = watchers
    self.events = events
  }
}

/// The watchers that have caught up, and what they wait for. Owned by the writer.
public struct WatchRegistry {
  // A member may hold hundreds of thousands of watchers, each a group of its own, so what they take is kept small.
  private struct Place {
    static let noGroup = UInt32.max
    /// How often the slot was used; 0 never.
    var use: UInt32 = 0
    var group = noGroup
    /// Its position in the group's list.
    var position: UInt32 = 0
  }

  private struct Group {
    let range: WatchRange
    var watchers: WatcherList
    /// Where the batch being matched gathers what it has for this group; `notMet` if it has nothing.
    var collected = notMet
    let filter: UInt8
    let wantsPrevious: Bool

    static let notMet = UInt32.max
  }

  /// By number; what stands at a free one has no meaning.
  private var groups = ChunkedArray<Group>()
  private var freeGroups: [Int] = []
  /// Where the watcher of each slot stands.
  private var places = ChunkedArray<Place>()
  private var freeSlots: [Int] = []
  private var index = IntervalIndex()

  public init() {}

  /// How many watchers there are.
  public var count: Int { places.count - freeSlots.count }

  /// Adds a watcher. It gets the events of batches matched from now on. O(log n).
  public mutating func register(
    _ range: WatchRange, filter: WatchFilter, wantsPrevious: Bool
  ) -> WatcherID {
    let slot = freeSlots.popLast() ?? places.count
    if slot == places.count { places.append(Place()) }
    places[slot].use &+= 1
    let id = WatcherID(slot: slot, use: places[slot].use)
    if let group = group(of: range, filter, wantsPrevious) {
      places[slot].group = UInt32(group)
      places[slot].position = UInt32(groups[group].watchers.count)
      groups[group].watchers.append(id)
      return id
    }
    let new = Group(
      range: range, watchers: WatcherList(id), filter: filter.rawValue, wantsPrevious: wantsPrevious)
    let group = freeGroups.popLast() ?? groups.count
    if group == groups.count { groups.append(new) } else { groups[group] = new }
    places[slot].group = UInt32(group)
    places[slot].position = 0
    if range.canHoldKeys { index.insert(range, group) }
    return id
  }

  /// The group of watchers that want the very same.
  private func group(of range: WatchRange, _ filter: WatchFilter, _ wantsPrevious: Bool) -> Int? {
    var found: Int?
    index.forEachGroup(of: range) { group in
      if groups[group].filter == filter.rawValue, groups[group].wantsPrevious == wantsPrevious {
        found = group
      }
    }
    return found
  }

  /// Removes a watcher. O(log n).
  ///
  /// - Returns: whether there was such a watcher.
  @discardableResult
  public mutating func cancel(_ id: WatcherID) -> Bool {
    guard id.slot < places.count, places[id.slot].use == id.use,
      places[id.slot].group != Place.noGroup
    else { return false }
    let group = Int(places[id.slot].group)
    let position = places[id.slot].position
    places[id.slot].group = Place.noGroup
    freeSlots.append(id.slot)
    if groups[group].watchers.count == 1 {
      index.remove(groups[group].range, group)
      freeGroups.append(group)
    } else if let moved = groups[group].watchers.remove(at: Int(position)) {
      places[moved.slot].position = position
    }
    return true
  }

  /// Removes all watchers. Their ids stay taken.
  public mutating func cancelAll() {
    for slot in places.indices where places[slot].group != Place.noGroup {
      cancel(WatcherID(slot: slot, use: places[slot].use))
    }
  }

  /// Finds out who is to hear of a batch's events.
  ///
  /// O(events x (log n + matches)). Deliveries stand in the order in which their groups were first
  /// met. Events whose values can't be read are left out: see ``ValueStore/hasLostValue``.
  ///
  /// - Parameters:
  ///   - batch: the events to look at; of one entry, or joined from consecutive ones.
  ///   - view: the view published after the batch was applied, before any maintenance: that may free what the events
  ///     superseded, which is looked at.
  /// - Returns: nil if the events are too many or too large. Small deletions can have large previous values.
  public mutating func match(_ batch: EventBatch, in view: StoreView) -> [WatchDelivery]? {
    if batch.isEmpty || count == 0 { return [] }
    defer { withExtendedLifetime(view.published) {} }
    let root = view.root
    var met: [(group: Int, parts: [EventRun.Part])] = []
    var plainBytes: [UInt8] = []
    var bytesWithPrevious: [UInt8] = []
    var cursor = root.events(from: batch.after.rawValue &+ 1)
    var matching: [Int] = []
    // An array that grows is in memory twice.
    let limit = root.responseLimit / 2
    var eventsLeft: Int = Limits.matchedEvents
    while let record = cursor.record, record.modRevision <= batch.through.rawValue {
      cursor.advance()
      matching.removeAll(keepingCapacity: true)
      index.forEachGroup(containing: record.key) { matching.append($0) }
      eventsLeft &-= 1
      if matching.isEmpty, eventsLeft > 0 { continue }
      if eventsLeft <= 0 || plainBytes.count &+ bytesWithPrevious.count > limit {
        for (group, _) in met { groups[group].collected = Group.notMet }
        return nil
      }
      let unwanted: WatchFilter = record.isTombstone ? .noDelete : .noPut
      let revision = Revision(record.modRevision)
      var plain: Range<Int>?
      var withPrevious: Range<Int>?
      for group in matching {
        if groups[group].filter & unwanted.rawValue != 0 { continue }
        let place: Range<Int>?
        if groups[group].wantsPrevious {
          place =
            withPrevious
            ?? (try? EventRun.encode(
              record, previous: root.previous(of: record), in: root, readsFiles: true, to: &bytesWithPrevious))
          withPrevious = place
        } else {
          place = plain ?? (try? EventRun.encode(record, previous: nil, in: root, readsFiles: true, to: &plainBytes))
          plain = place
        }
        guard let place else { continue }
        if groups[group].collected == Group.notMet {
          groups[group].collected = UInt32(met.count)
          met.append((group, []))
        }
        EventRun.add(place, revision, to: &met[Int(groups[group].collected)].parts)
      }
    }

    var deliveries: [WatchDelivery] = []
    deliveries.reserveCapacity(met.count)
    for (group, parts) in met {
      deliveries.append(
        WatchDelivery(
          watchers: groups[group].watchers,
          events: EventRun(
            bytes: groups[group].wantsPrevious ? bytesWithPrevious : plainBytes,
            parts: parts, through: batch.through)))
      groups[group].collected = Group.notMet
    }
    return deliveries
  }
}
