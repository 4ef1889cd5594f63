// Values outside of their records
// ===============================
//
// A record is one allocation that many things point to: nodes of three trees, in every view, and later versions of its
// key. It can't be made smaller. So where a value lives is decided when its record is made. While the
// store is small the value stands in the record. Past `StoreMemory.inlineBytes` the record is *external*: it keeps its key
// and numbers, and a handle by which a `ValueStore` gives the value back, from memory or from a file. Earlier records
// are replaced by external ones as their memory is needed (`Store+Eviction.swift`).
//
// Nothing that is replicated depends on that choice. Hashes, snapshots, responses and the size that the quota counts are
// those of the whole encoding.
//
// A value lives exactly as long as its record: `Arena` releases it when it frees the record, so views need no rule of
// their own.

/// Identifies a value in a ``ValueStore``. Only that store interprets the fields.
public struct ValueHandle {
  public var block: UnsafeRawPointer
  public var index: UInt8

  public init(block: UnsafeRawPointer, index: UInt8) {
    self.block = block
    self.index = index
  }
}

/// Keeps the values of external records. Any thread may call any method at any time.
public protocol ValueStore: AnyObject, Sendable {
  /// Takes a copy of a value. May wait for the disk.
  func add(_ value: UnsafeRawBufferPointer) -> ValueHandle

  /// Appends a value that has not been released.
  ///
  /// - Returns: false if it is in a file and `readsFiles` is false, or if it can't be read. The latter sets `hasLostValue`.
  func read(_ handle: ValueHandle, readsFiles: Bool, into output: inout [UInt8]) -> Bool

  /// Gives up a value of `size` bytes. Never waits for the disk.
  func release(_ handle: ValueHandle, size: Int)

  /// Whether a read has ever failed. The state is of no more use then: its owner must stop, and build it again from
  /// snapshot and log.
  var hasLostValue: Bool { get }

  /// An error if no more values may be added, because values can't be written to disk and don't fit in memory next to
  /// `storeBytes`. Otherwise nil.
  func overflow(storeBytes: Int) -> (any Error)?
}

extension ValueStore {
  /// For value stores without files.
  public func overflow(storeBytes: Int) -> (any Error)? { nil }
}

/// How much a store may keep in memory, and where the other values go.
public final class StoreMemory: Sendable {
  public let values: any ValueStore
  /// New records are external while the store holds at least this much memory.
  public let inlineBytes: Int
  /// Shorter values always stay in their records.
  public let leastValueBytes: Int
  /// The most bytes of a response that is built in one piece.
  public let responseBytes: Int
  /// Nil keeps all tombstones in memory.
  let spill: SpillSettings?

  public init(
    values: any ValueStore, inlineBytes: Int, leastValueBytes: Int, responseBytes: Int, spill: SpillSettings? = nil
  ) {
    self.spill = spill
    self.values = values
    self.inlineBytes = inlineBytes
    self.leastValueBytes = max(leastValueBytes, 1)
    self.responseBytes = responseBytes
  }
}

extension Store {
  /// Makes records external from now on, as `memory` says. At most once.
  public func limit(to memory: StoreMemory) {
    arena.limit(to: memory)
    root.memory = .passUnretained(memory)
  }

  /// The part of `allocatedBytes` that is in memory whatever the value store does: all but the external values and
  /// the spilled tombstones.
  public var memoryBytes: Int { arena.allocatedBytes &+ auth.allocatedBytes }

  /// Bytes of the external values.
  public var externalBytes: Int { arena.externalBytes }

  /// Bytes of the tombstones and nodes that are in files: see `SpillArea`.
  public var spilledBytes: Int { arena.spill?.usedBytes ?? 0 }

  /// Whether `apply`, and matching the events that it makes, may wait for the disk.
  public var mayWaitForDisk: Bool { arena.externalBytes > 0 || arena.allocatedBytes >= arena.inlineBytes }
}

extension StoreView {
  /// Whether reading values from this view may need the disk.
  public var hasExternalValues: Bool { published.hasExternalValues }

  /// Call this after a non-throwing read method and before using its result. Such methods stop early at a value that
  /// can't be read.
  ///
  /// - Throws: `.valueUnavailable`.
  public func checkValues() throws(ApplyError) {
    if hasExternalValues, published.arena.memory?.values.hasLostValue == true { throw .valueUnavailable }
  }
}
