import CStateHeap
import Primitives

// Who frees what, and when
// ========================
//
// The problem. Readers on other threads walk trees that the writer goes on changing. Reference
// counts on nodes and records would make that safe, and slow: copying a node of 64 entries would
// touch 64 counters in 64 different records, each an atomic operation and a cache miss, thousands
// of nanoseconds to change one key. And the last reader to drop a large tree would free it all at
// once, on its own thread.
//
// The design. Nothing is counted but views. The writer works in *epochs*: publishing a view ends
// one. What was made in the current epoch is the writer's alone and is changed in place; everything
// older is frozen and is replaced by a changed copy. What is replaced is *retired*, not freed: an
// older view may still show it. A view shows a node exactly if
//
//     it was made before the view was published, and retired after.
//
// Overwriting a key would copy a leaf and all above it, kilobytes for a pointer, if frozen meant that as well. But a record
// leads to the versions before it, so a newer one may take its place even in a frozen node, and whoever reads a view goes
// back to the version that the view's revision shows (`Tree.replace`, `Record.version(at:)`). So a view needs more records than it
// shows: all that were written since, as they lead to its own. What a reader of minutes holds up that way has a
// bound: when a quarter as many bytes have been written after a view as the store holds, it is *sealed*. From then on the
// nodes that it shows are copied as for any other change, and no newer record gets into them.
//
// So retired things are kept in lists, one for each view that may still be in use: the things
// retired while it was the newest. When a view is no longer in use, each thing on its list was
// visible to it; the thing is free if it was made after the view before, else that view's list
// inherits it. Each thing is looked at once for each view in use that it outlives, and usually just
// once.
//
// A worked example. Views 1, 2 and 3 are published; node A was made before 1, B between 1 and 2.
// After 3, the writer changes both: A and B go on 3's list. View 3 is dropped: both were made
// before 2, so 2's list inherits them. View 2 is dropped: B was made after 1 and is freed, A goes
// on 1's list. View 1 is dropped: there is none before it, A is freed.
//
// Lists of dropped views wait in a queue and are worked through in bounded slices by the writer, so
// a reader that held on to an old view for minutes costs no pause when it lets go. Nodes go to a
// free list and are used again, so that in steady state the tree neither allocates nor frees.
//
// What views are in use, the writer finds out by itself: it keeps a reference to each published
// view, and a view to which no other reference exists has no reader (`Store.publish`). Readers do
// nothing but hold theirs.
//
// Epoch and birth. Nodes and lease entries carry the epoch that made them. Records carry their mod
// revision instead, which orders them among views just as well: no record above the revision at which a view was sealed
// can be reached from it.
//
// What is left out: compaction of memory. Records are allocated one by one, and the state's
// heap gets them back one by one.

/// The memory of one store's trees: allocates nodes, and frees what no view shows any more.
///
/// Owned by the store and by every view of it. All methods are the writer's; the last owner's
/// release frees what is left.
final class Arena {
  /// The epoch of what is being made now.
  private(set) var epoch: UInt64 = 1
  /// Bytes of records, nodes and lease entries that have not been freed.
  private(set) var allocatedBytes = 0
  /// Bytes of the values of external records that have not been freed; not in `allocatedBytes`.
  private(set) var externalBytes = 0
  /// Set before the first external record is made, and never changed: any thread that has such a record may read it.
  private(set) var memory: StoreMemory?
  /// New records are external while `allocatedBytes` is at least this.
  var inlineBytes = Int.max
  /// Nil until the first tombstone spills. Its bytes are not in `allocatedBytes`.
  private(set) var spill: SpillArea?
  /// New tombstones spill while `allocatedBytes` is at least this.
  var spillBytes: Int = .max
  /// Set while the trees take a spilled tombstone: their new nodes spill too.
  var spillsNodes: Bool = false
  /// The spilled nodes that the current change of a tree may write to. Their checksums are stale until it ends.
  private var changing: [Node] = []
  /// Whether a record has kept its value since a round of eviction began.
  var hasNewInlineValues = false
  /// Bytes of all records ever made.
  private var writtenBytes = 0

  /// One published view that may be in use, and what was retired while it was the newest.
  private struct Generation {
    let epoch: UInt64
    /// `writtenBytes` when it was published.
    let writtenBytes: Int
    /// The highest revision of a record in its nodes: that at which it was sealed.
    var reach = Int64.max
    var retired = Retired()
  }

  private struct Retired {
    var nodes: [Node] = []
    var records: [Record] = []
    var leases: [LeaseEntry] = []
    var isEmpty: Bool { nodes.isEmpty && records.isEmpty && leases.isEmpty }
    var count: Int { nodes.count + records.count + leases.count }
    /// Whether the lists' own memory is too little to matter.
    var isSmall: Bool { max(nodes.capacity, records.capacity, leases.capacity) <= 1024 }
  }

  /// Views that may be in use, oldest first.
  private var generations: [Generation] = []
  /// The newest generation's epoch and list, outside `generations` for speed.
  private var newestEpoch: UInt64 = 0
  private var newest = Retired()
  /// Empty lists that have been in use, and have memory already.
  private var spare = Retired()
  /// How many views, counted from the oldest in use, are sealed, and the last one's epoch.
  private var sealedCount = 0
  private var sealedEpoch: UInt64 = 0
  /// Tests seal earlier or later than others.
  var fixedSealingLimit: Int?
  /// How many bytes of records may be written after a view until it is sealed.
  private var sealingLimit: Int { fixedSealingLimit ?? max(Limits.leastBytesBeforeSealing, allocatedBytes / 4) }
  /// Lists of dropped views; what they hold is invisible to every view after `epoch`.
  private var dropped: [Generation] = []
  /// How many retired things wait in `dropped`.
  private(set) var droppedCount = 0

  /// Freed nodes for reuse, leaves and inner ones.
  private var freeLeaves: [UnsafeMutableRawPointer] = []
  private var freeInners: [UnsafeMutableRawPointer] = []
  /// More free nodes than this of a kind are given back to the system.
  private static let freeNodesMaximum = 4096

  /// What the store held when it ended: the trees of the last epoch, and how many events compaction had passed.
  private var remains: (root: Root, passedEvents: Int)?

  // MARK: Making and freeing

  func makeNode(height: Int) -> Node {
    let address: UnsafeMutableRawPointer
    if spillsNodes, let spilled = spill?.allocate(SpillArea.blockSize(ofNodeAt: height)) {
      address = spilled + Node.checksumSize
      changing.append(Node(address: address))
    } else if height == 0 {
      address = freeLeaves.popLast() ?? state_allocate(Node.leafSize)
      allocatedBytes &+= Node.leafSize
    } else {
      address = freeInners.popLast() ?? state_allocate(Node.innerSize)
      allocatedBytes &+= Node.innerSize
    }
    return Node.initialize(address, height: height, epoch: epoch)
  }

  private func free(_ node: Node) {
    if node.isSpilled {
      changing.removeAll { $0 == node }
      _ = spill?.free(node.address - Node.checksumSize, size: SpillArea.blockSize(ofNodeAt: node.height))
      return
    }
    if node.isLeaf {
      allocatedBytes &-= Node.leafSize
      if freeLeaves.count < Arena.freeNodesMaximum {
        freeLeaves.append(node.address)
        return
      }
    } else {
      allocatedBytes &-= Node.innerSize
      if freeInners.count < Arena.freeNodesMaximum {
        freeInners.append(node.address)
        return
      }
    }
    state_free(node.address)
  }

  func limit(to memory: StoreMemory) {
    invariant(self.memory == nil, "a store got a second value store")
    self.memory = memory
    inlineBytes = memory.inlineBytes
    spillBytes = memory.spill?.thresholdBytes ?? .max
  }

  /// Adopts a spilled copy of a tombstone; nil while memory has room, or the disk has none.
  @inline(__always) func makeSpilledCopy(of tombstone: Record) -> Record? {
    guard allocatedBytes >= spillBytes, let settings = memory?.spill else { return nil }
    if spill == nil { spill = SpillArea(settings) }
    return spill?.allocate(tombstone.spilledSize).map { tombstone.makeSpilledCopy(at: $0) }
  }

  /// Takes a record that was just made and that nothing points to yet.
  ///
  /// - Returns: the record, or an external one in its place.
  @inline(__always) func place(_ record: Record) -> Record {
    guard allocatedBytes < inlineBytes else { return placeExternally(record) }
    hasNewInlineValues = true
    adopt(record)
    return record
  }

  @inline(never)
  private func placeExternally(_ record: Record) -> Record {
    guard isEvictable(record) else {
      adopt(record)
      return record
    }
    defer { record.deallocate() }
    return makeSmallCopy(of: record)
  }

  /// Whether a record's value could be external, and isn't.
  func isEvictable(_ record: Record) -> Bool {
    !record.isExternal && record.valueFieldSize >= memory?.leastValueBytes ?? .max
  }

  /// Adopts a copy that takes a record's place, and is external if it can be.
  ///
  /// An external record's value passes to the copy. Both have one mod revision, so every view that keeps the record keeps
  /// the copy too.
  func makeSmallCopy(of record: Record) -> Record {
    if record.isTombstone, let spilled = makeSpilledCopy(of: record) { return spilled }
    let copy: Record
    if let memory, isEvictable(record) {
      externalBytes &+= record.valueFieldSize
      copy = record.makeExternal(in: memory.values)
    } else {
      copy = record.makeCopy(at: state_allocate(record.allocatedSize))
      if record.isExternal { record.markValueLent() }
    }
    adopt(copy)
    return copy
  }

  /// Takes note of a record that was just made.
  @inline(__always) func adopt(_ record: Record) {
    let size = record.allocatedSize
    allocatedBytes &+= size
    writtenBytes &+= size
  }

  private func free(_ record: Record) {
    if record.isTombstone, spill?.free(record.start, size: record.spilledSize) == true { return }
    allocatedBytes &-= record.allocatedSize
    if record.isExternal { releaseValue(of: record) }
    record.deallocate()
  }

  @inline(never)
  private func releaseValue(of record: Record) {
    if record.hasLentValue { return }
    externalBytes &-= record.valueFieldSize
    memory?.values.release(record.valueHandle, size: record.valueFieldSize)
  }

  func makeLease(id: Int64, granted: Int64, remaining: Int64) -> LeaseEntry {
    allocatedBytes &+= LeaseEntry.size
    return LeaseEntry.make(id: id, granted: granted, remaining: remaining, epoch: epoch)
  }

  private func free(_ lease: LeaseEntry) {
    allocatedBytes &-= LeaseEntry.size
    state_free(lease.address)
  }

  // MARK: Changing

  /// Whether a sealed view shows a node, so that not even newer records may get into it.
  @inline(__always) func isSealed(_ node: Node) -> Bool { node.epoch <= sealedEpoch }

  /// A node that may be changed in place: `node` itself if it is of this epoch, else a copy of it.
  @inline(__always)
  func writable(_ node: Node) -> Node {
    if node.isSpilled { beginChange(of: node) }
    return node.epoch == epoch ? node : copy(node)
  }

  @inline(never)
  private func beginChange(of node: Node) {
    if !changing.contains(node), node.checked.epoch == epoch { changing.append(node) }
  }

  /// `Node.checked`, for the middle of a change.
  func checked(_ node: Node) -> Node { changing.contains(node) ? node : node.checked }

  /// Renews the checksums of the spilled nodes that were made or changed since the last call.
  @inline(__always) func endChange() {
    while let node = changing.popLast() { node.renewChecksum() }
  }

  @inline(never)
  private func copy(_ node: Node) -> Node {
    let copy = makeNode(height: node.height)
    copy.copyContents(of: node)
    retire(node)
    return copy
  }

  /// A lease entry that may be changed in place.
  func writable(_ lease: LeaseEntry) -> LeaseEntry {
    if lease.epoch == epoch { return lease }
    let copy = makeLease(id: lease.id, granted: lease.granted, remaining: lease.remaining)
    copy.keys = lease.keys
    retire(lease)
    return copy
  }

  // MARK: Retiring

  func retire(_ node: Node) {
    if node.epoch > newestEpoch { free(node) } else { newest.nodes.append(node) }
  }

  func retire(_ record: Record) {
    // Views may reach records that are newer than they are.
    if newestEpoch == 0 { free(record) } else { newest.records.append(record) }
  }

  func retire(_ lease: LeaseEntry) {
    if lease.epoch > newestEpoch { free(lease) } else { newest.leases.append(lease) }
  }

  // MARK: Views

  /// The epoch of the oldest view that may be in use.
  var oldestViewEpoch: UInt64 { generations.first?.epoch ?? epoch }

  /// Ends the epoch: a view of everything up to now has been published.
  func published(revision: Int64) {
    if newestEpoch > 0 { generations[generations.count - 1].retired = newest }
    while sealedCount < generations.count, writtenBytes &- generations[sealedCount].writtenBytes > sealingLimit {
      generations[sealedCount].reach = revision
      sealedEpoch = generations[sealedCount].epoch
      sealedCount += 1
    }
    generations.append(Generation(epoch: epoch, writtenBytes: writtenBytes))
    newest = Retired()
    swap(&newest, &spare)
    newestEpoch = epoch
    epoch += 1
  }

  /// The view at `index`, counted from the oldest in use, is no longer used. Never the newest.
  func dropped(viewAt index: Int) {
    invariant(index < generations.count - 1, "the newest view was dropped")
    let generation = generations.remove(at: index)
    if index < sealedCount {
      sealedCount -= 1
      sealedEpoch = sealedCount > 0 ? generations[sealedCount - 1].epoch : 0
    }
    if !generation.retired.isEmpty {
      droppedCount += generation.retired.count
      dropped.append(generation)
    }
  }

  /// Frees, or hands on to older views, at most `budget` things that dropped views had kept.
  ///
  /// - Returns: how many.
  func reclaim(budget: Int) -> Int {
    var done = 0
    while done < budget, let index = dropped.indices.last {
      // The newest view in use that is older than the dropped one inherits.
      let heir = generations.lastIndex { $0.epoch < dropped[index].epoch }
      let heirEpoch = heir.map { generations[$0].epoch } ?? 0
      let heirReach = heir.map { generations[$0].reach } ?? -1
      while done < budget, let node = dropped[index].retired.nodes.popLast() {
        done += 1
        if node.checked.epoch <= heirEpoch, let heir {
          generations[heir].retired.nodes.append(node)
        } else {
          free(node)
        }
      }
      while done < budget, let record = dropped[index].retired.records.popLast() {
        done += 1
        if record.modRevision <= heirReach, let heir {
          generations[heir].retired.records.append(record)
        } else {
          free(record)
        }
      }
      while done < budget, let lease = dropped[index].retired.leases.popLast() {
        done += 1
        if lease.epoch <= heirEpoch, let heir {
          generations[heir].retired.leases.append(lease)
        } else {
          free(lease)
        }
      }
      if dropped[index].retired.isEmpty {
        let emptied = dropped.removeLast().retired
        if emptied.isSmall { spare = emptied }
      }
    }
    droppedCount -= done
    return done
  }

  // MARK: The end

  /// The store has ended with these trees; views may live on.
  func abandon(_ root: Root, passedEvents: Int = 0) { remains = (root, passedEvents) }

  /// Frees everything, for no view and no store is left to see it.
  deinit {
    freeAll(in: newest)
    for generation in generations { freeAll(in: generation.retired) }
    for generation in dropped { freeAll(in: generation.retired) }
    if let (remains, passedEvents) = remains {
      Arena.forEachSuperseded(remains, passedEvents: passedEvents) { free($0) }
      remains.live.forEachElement { free(Record(address: $0)) }
      remains.tombstones.forEachElement { free(Record(address: $0)) }
      remains.leases.forEachElement { address in
        let lease = LeaseEntry(address: address)
        lease.keys.forEachNode { state_free($0.address) }
        state_free(address)
      }
      for tree in [remains.live, remains.tombstones, remains.events, remains.leases] {
        tree.forEachNode { free($0) }
      }
    }
    for address in freeLeaves { state_free(address) }
    for address in freeInners { state_free(address) }
  }

  /// Hands out the records that are neither live nor tombstones, each once and after all that lead to it, so that it may be freed.
  static func forEachSuperseded(_ root: Root, passedEvents: Int, _ body: (Record) -> Void) {
    var place = 0
    root.events.forEachElement { element in
      let event = Record(address: element)
      if event.isTransient {
        body(event)
      } else if place >= passedEvents, let previous = event.links?.previous {
        body(previous)
      }
      place += 1
    }
  }

  private func freeAll(in retired: Retired) {
    for node in retired.nodes { free(node) }
    for record in retired.records { free(record) }
    for lease in retired.leases { state_free(lease.address) }
  }
}
