import EtcdWire
import Primitives

extension Store {
  /// Checks everything that must hold between the trees. O(n log n); for tests.
  public func validate() {
    root.live.validate()
    root.tombstones.validate()
    root.events.validate()
    root.leases.validate()
    invariant(root.revision >= 1, "a store below revision 1")
    invariant(root.compactRevision <= root.revision, "a store compacted ahead of itself")

    var attached = 0
    root.live.forEachElement { element in
      let record = Record(address: element)
      invariant(!record.isTombstone && !record.isTransient, "a superseded record is live")
      invariant(record.modRevision <= root.revision, "a record from the future")
      let lease = record.lease
      if lease != 0 {
        attached += 1
        let entry = root.lease(lease)
        invariant(
          entry?.keys.find(TreeKey(record.key)) == element, "a key that its lease doesn't know")
      }
      // Whatever hasn't been compacted is an event.
      if record.modRevision >= root.compactRevision {
        invariant(isEvent(record), "an uncompacted live record without its event")
      }
    }
    root.tombstones.forEachElement { element in
      let record = Record(address: element)
      invariant(record.isTombstone && isEvent(record), "a tombstone without its event")
    }
    Arena.forEachSuperseded(root, passedEvents: passedEvents) { record in
      invariant(!record.isTombstone && root.liveRecord(record.key) != record, "a superseded record is live")
    }
    root.leases.forEachElement { element in
      let keys = LeaseEntry(address: element).keys
      keys.validate()
      attached -= keys.count
    }
    invariant(attached == 0, "leases hold other keys than the live records say")
  }

  private func isEvent(_ record: Record) -> Bool {
    var cursor = root.events(from: record.modRevision)
    while let event = cursor.record, event.modRevision == record.modRevision {
      if event == record { return true }
      cursor.advance()
    }
    return false
  }

  /// Bytes of all that the newest state refers to: what is left when every view is gone and maintenance has ended. O(n);
  /// for tests.
  var reachableBytes: Int {
    var bytes = 0
    let size = { (record: Record) in record.allocatedSize + (record.isExternal ? record.valueFieldSize : 0) }
    let add = { (element: UnsafeMutableRawPointer) in bytes += size(Record(address: element)) }
    root.live.forEachElement(add)
    root.tombstones.forEachElement(add)
    Arena.forEachSuperseded(root, passedEvents: passedEvents) { bytes += size($0) }
    let addNode = { (node: Node) in bytes += node.isLeaf ? Node.leafSize : Node.innerSize }
    for tree in [root.live, root.tombstones, root.events, root.leases] { tree.forEachNode(addNode) }
    root.leases.forEachElement { element in
      bytes += LeaseEntry.size
      LeaseEntry(address: element).keys.forEachNode(addNode)
    }
    return bytes
  }
}
