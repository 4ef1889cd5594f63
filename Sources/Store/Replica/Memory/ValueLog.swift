import MVCC
import Persistence
import Primitives
import Synchronization

// Values that don't fit into memory
// =================================
//
// The problem. Past its budget a store hands values over as it makes their records, and asks for them again from any
// thread. Records never change, so a value's handle must hold for as long as it lives, wherever its bytes move. Values end
// in any order, and their disk space must come back.
//
// The design. Values are appended to a *block* of some kilobytes. A handle is the block's address and the value's index in
// it; only the block knows where its bytes are. A full block waits in memory, is compressed and appended to the newest
// file, and stays cached until newer blocks push it out. Reading it from its file caches it again.
//
//     open ──full──▶ unwritten ──written──▶ cached ◀──read── in its file only
//                                              └───pushed out───▶
//
// A block has one bit for each value that still lives. A file of which less than half lives is *cleaned*: its blocks are
// written again without their dead values, and it is removed. So files take at most about twice what lives, and a byte is
// written twice on average at worst.
//
// The files are no part of a member's durable data. A start removes them and builds the state from snapshot and log, so
// they have no index, no recovery and no format to keep. Sizes and checksums stay in memory. A block that can't be read
// stops the member, and its next start repairs everything. Blocks that can't be written stay in memory, where they count
// towards NOSPACE. That holds back neither a start nor a follower that catches up, so they stop at `overflow`.
//
// Locks. `writer` is held for a whole step of writing or cleaning, and is taken first. `state` guards the accounts of
// blocks and files, and is never held during I/O. Readers take neither: a block's contents and place change only under
// the block's own lock, which is taken last, and the cache is split into shards (`BlockCache`).

/// The external values of one member, for its store and for the one that it loads from its leader's snapshot.
public final class ValueLog: ValueStore {
  /// `@unchecked Sendable`: see "Locks" above.
  final class Block: @unchecked Sendable {
    /// The contents (`ValueBlock`); nil while they are in the file only.
    var bytes: [UInt8]?
    let lock: Mutex<Void> = Mutex(())
    var count: UInt8 = 0
    /// A sequence number that wraps around. It spreads the blocks over the cache's shards.
    var number: UInt8 = 0
    /// One bit for each value that has not been released, and their bytes. While any is set, `State` holds the block.
    var live: UInt64 = 0
    var liveBytes: Int = 0
    /// Nil until it is written. Weak, or a dead block in the cache would keep a removed file open.
    weak var file: File?
    var extent: ValueFiles.Extent = ValueFiles.Extent()

    /// The memory that a block uses when its contents are only on disk, including the allocator's overhead and its
    /// entry in `File.blocks`.
    static let overheadBytes = 112
  }

  /// `@unchecked Sendable`: guarded by `state`.
  final class File: @unchecked Sendable {
    let number: Int
    /// Set once, before any block names this file.
    var reader: FileReader?
    var blocks: [Block] = []
    /// The bytes of all values written to this file, and of the values in it that are still live.
    var valueBytes: Int = 0
    var liveBytes: Int = 0
    /// Its length.
    var size: Int = 0

    init(number: Int) { self.number = number }
  }

  private struct State {
    var open: Block?
    var nextBlock: UInt8 = 0
    /// Oldest first, with the memory that their contents take.
    var unwritten: [Block] = []
    var unwrittenBytes: Int = 0
    var files: [File] = []
    /// The one of `files` that is appended to.
    var newest: File?
    var nextFile: Int = 1
    /// Why the last write failed, if it did. Only `maintain` tries again.
    var writeFailure: PersistenceError?
    var isWriteFailing: Bool { writeFailure != nil }
    var loss: PersistenceError?
  }

  private let budget: MemoryBudget
  private let state: Mutex<State> = Mutex(State())
  private let files: ValueFiles
  private let cache: BlockCache
  private let writer: Mutex<Void> = Mutex(())
  // Atomic copies of the state that the core reads in every turn, so that the core needs no lock.
  private let isDue: Atomic<Bool> = Atomic(false)
  private let isLost: Atomic<Bool> = Atomic(false)
  private let resident: Atomic<Int> = Atomic(0)
  private let stored: Atomic<Int> = Atomic(0)
  private let reads: Atomic<Int> = Atomic(0)

  /// Removes the files of an earlier run. Blocks.
  ///
  /// - Throws: `locked` if another process uses the directory.
  init(directory: String, fileSystem: any FileSystem, budget: MemoryBudget) throws(PersistenceError) {
    self.budget = budget
    cache = BlockCache(budget: budget)
    files = try ValueFiles(directory: directory, fileSystem: fileSystem)
  }

  /// Whether `maintain` has work, or a value was lost.
  var needsAttention: Bool { isDue.load(ordering: .relaxed) || hasLostValue }
  public var hasLostValue: Bool { isLost.load(ordering: .acquiring) }
  /// Why the first read failed.
  var loss: PersistenceError? { state.withLock { $0.loss } }
  /// Memory outside the cache that can't be freed: the blocks' metadata, and contents that could not be written.
  var residentBytes: Int { resident.load(ordering: .relaxed) }
  var fileBytes: Int { stored.load(ordering: .relaxed) }
  var fileReads: Int { reads.load(ordering: .relaxed) }

  public func overflow(storeBytes: Int) -> (any Error)? {
    guard storeBytes + residentBytes > budget.overflowBytes,
      let failure = state.withLock({ $0.unwrittenBytes > budget.cacheBytes ? $0.writeFailure : nil })
    else { return nil }
    let message =
      "the data exceeds the memory budget of \(budget.bytes) bytes, and its value files can't be written "
      + "(\(failure.message)): make room on the disk for the size of the data, or give the member more memory"
    return PersistenceError(failure.code, message, path: failure.path).caused(by: failure)
  }

  // MARK: Values

  /// The memory reserved for a new block. Not the array's capacity: that depends on the allocator's state, so a
  /// simulation seed would not be reproducible.
  private func reservedSize(for count: Int) -> Int { max(count, budget.blockBytes) }

  public func add(_ value: UnsafeRawBufferPointer) -> ValueHandle {
    var isBehind = false
    var handle: ValueHandle?
    state.withLock { state in
      let size = ValueBlock.size(ofValue: value.count)
      if let open = state.open, open.count == ValueBlock.capacity || open.bytes!.count + size > budget.blockBytes {
        state.open = nil
        state.unwritten.append(open)
        state.unwrittenBytes += reservedSize(for: open.bytes!.count)
        cache.resize(bytes: budget.cacheBytes - state.unwrittenBytes)
        publish(state)
        isBehind = state.unwrittenBytes > budget.cacheBytes && !state.isWriteFailing
      }
      let block = state.open ?? Block()
      if state.open == nil {
        state.open = block
        block.number = state.nextBlock
        state.nextBlock &+= 1
        block.bytes = []
        block.bytes!.reserveCapacity(reservedSize(for: size))
      }
      block.lock.withLock { _ in ValueBlock.append(value, to: &block.bytes!) }
      handle = ValueHandle(block: Unmanaged.passUnretained(block).toOpaque(), index: block.count)
      block.live |= 1 << block.count
      block.liveBytes += value.count
      block.count += 1
    }
    // Backpressure: a caller that outpaces the background writer does the writing itself. `maintain` reports failures.
    if isBehind { writer.withLock { _ in try? writeUnwritten() } }
    return handle!
  }

  public func read(_ handle: ValueHandle, readsFiles: Bool, into output: inout [UInt8]) -> Bool {
    let block = Unmanaged<Block>.fromOpaque(handle.block).takeUnretainedValue()
    let isCached = block.lock.withLock { _ in
      block.bytes.map { ValueBlock.copy(handle.index, of: $0, to: &output) } ?? false
    }
    if isCached { return true }
    guard readsFiles, let bytes = load(block) else { return false }
    let isFirst: Bool = block.lock.withLock { _ in
      defer { block.bytes = block.bytes ?? bytes }
      return block.bytes == nil
    }
    if isFirst { cache.insert(block, size: bytes.count) }
    if ValueBlock.copy(handle.index, of: bytes, to: &output) { return true }
    lose(PersistenceError(.corrupt, "a value is missing from its block"))
    return false
  }

  public func release(_ handle: ValueHandle, size: Int) {
    let block = Unmanaged<Block>.fromOpaque(handle.block).takeUnretainedValue()
    state.withLock { state in
      invariant(block.live & 1 << handle.index != 0, "a value was released twice")
      block.live &= ~(1 << handle.index)
      block.liveBytes -= size
      guard let file = block.file else { return }
      file.liveBytes -= size
      if isSparse(file, state) { isDue.store(true, ordering: .relaxed) }
    }
  }

  /// Reads a block from its file; nil if it is lost.
  private func load(_ block: Block) -> [UInt8]? {
    while true {
      guard let (file, extent) = block.lock.withLock({ _ in block.file.map { ($0, block.extent) } }),
        let reader = file.reader
      else {
        invariantFailure("a block of values is neither in memory nor in a file")
      }
      reads.add(1, ordering: .relaxed)
      do {
        return try files.read(extent, of: file.number, with: reader)
      } catch {
        // Cleaning may have moved the block and removed the file meanwhile.
        if block.lock.withLock({ _ in block.file !== file }) { continue }
        lose(error)
        return nil
      }
    }
  }

  private func lose(_ error: PersistenceError) {
    state.withLock { $0.loss = $0.loss ?? error }
    isLost.store(true, ordering: .releasing)
  }

  /// Renews the atomic copies. O(files).
  private func publish(_ state: State) {
    let hasWork = state.unwrittenBytes >= budget.writeBytes || state.files.contains { isSparse($0, state) }
    isDue.store(hasWork || state.isWriteFailing, ordering: .relaxed)
    let overhead = state.files.reduce(0) { $0 + $1.blocks.count * Block.overheadBytes }
    resident.store(overhead + max(0, state.unwrittenBytes - budget.cacheBytes), ordering: .relaxed)
    stored.store(state.files.reduce(0) { $0 + $1.size }, ordering: .relaxed)
  }

  // MARK: Files

  /// Does one bounded step of removing, writing and cleaning. Blocks.
  func maintain() throws(PersistenceError) {
    try writer.withLock { _ throws(PersistenceError) in
      defer { state.withLock { publish($0) } }
      state.withLock { $0.writeFailure = nil }
      try removeEmptyFiles()
      try writeUnwritten()
      try clean()
    }
  }

  private func isSparse(_ file: File, _ state: State) -> Bool {
    // A young file would be cleaned again and again for a few bytes.
    if file === state.newest, file.valueBytes < budget.fileBytes / 4 { return false }
    return file.liveBytes * 2 <= file.valueBytes
  }

  private func removeEmptyFiles() throws(PersistenceError) {
    let empty = state.withLock { state in
      let empty = state.files.filter { $0.liveBytes == 0 && isSparse($0, state) }
      if empty.contains(where: { $0 === state.newest }) { state.newest = nil }
      return empty
    }
    for file in empty {
      try files.remove(file.number)
      // The blocks are freed after the lock is released, since a file may have a hundred thousand of them.
      var blocks: [Block] = []
      state.withLock { state in
        state.files.removeAll { $0 === file }
        swap(&blocks, &file.blocks)
      }
    }
  }

  private func writeUnwritten() throws(PersistenceError) {
    let batch = state.withLock { state in
      var size = 0
      return state.unwritten.prefix { block in
        defer { size += block.bytes!.count }
        return size < 2 * budget.writeBytes
      }.map { (block: $0, bytes: $0.bytes!) }
    }
    try write(batch)
    state.withLock { state in
      state.unwritten.removeFirst(batch.count)
      for (_, bytes) in batch { state.unwrittenBytes -= reservedSize(for: bytes.count) }
      cache.resize(bytes: budget.cacheBytes - state.unwrittenBytes)
      for (block, bytes) in batch where block.live != 0 { cache.insert(block, size: reservedSize(for: bytes.count)) }
      publish(state)
    }
  }

  /// Moves some blocks out of the sparse file with the fewest live bytes.
  private func clean() throws(PersistenceError) {
    var passed = 0
    var moving: [Block] = []
    let file = state.withLock { state in
      let file = state.files.filter { $0.liveBytes > 0 && isSparse($0, state) }.min { $0.liveBytes < $1.liveBytes }
      if file === state.newest { state.newest = nil }
      var size = 0
      for block in (file?.blocks ?? []).reversed() {
        if size >= budget.writeBytes { break }
        passed += 1
        size += block.live == 0 ? Block.overheadBytes : Int(block.extent.size)
        if block.live != 0 { moving.append(block) }
      }
      return file
    }
    guard let file else { return }
    var batch: [(block: Block, bytes: [UInt8])] = []
    for block in moving {
      guard let bytes = load(block) else { return }
      batch.append((block, bytes))
    }
    try write(batch)
    state.withLock { _ in file.blocks.removeLast(passed) }
  }

  /// Appends the blocks' live values to the newest file, and points the blocks at their new location.
  private func write(_ batch: [(block: Block, bytes: [UInt8])]) throws(PersistenceError) {
    let living = state.withLock { _ in
      batch.filter { $0.block.live != 0 }.map {
        (block: $0.block, bytes: $0.bytes, live: $0.block.live, liveBytes: $0.block.liveBytes)
      }
    }
    if living.isEmpty { return }
    let (file, offset) = state.withLock { state in
      let file = fileToAppendTo(&state)
      return (file, file.size)
    }
    var output: [UInt8] = []
    let extents = living.map { (_, bytes, live, _) in
      let contents = ValueBlock.keeping(live, of: bytes)
      return ValueFiles.encode(contents, at: offset, to: &output)
    }
    do {
      try append(output, to: file.number, at: offset)
      if file.reader == nil { file.reader = try files.reader(of: file.number) }
    } catch {
      // The next attempt overwrites whatever part of this one arrived.
      state.withLock { $0.writeFailure = error }
      throw error
    }
    state.withLock { _ in
      file.size += output.count
      for (written, extent) in zip(living, extents) {
        let block = written.block
        block.file?.liveBytes -= block.liveBytes
        block.lock.withLock { _ in (block.file, block.extent) = (file, extent) }
        file.blocks.append(block)
        file.valueBytes += written.liveBytes
        file.liveBytes += block.liveBytes
      }
    }
  }

  private func append(_ bytes: [UInt8], to file: Int, at offset: Int) throws(PersistenceError) {
    try files.write(bytes, to: file, at: offset)
  }

  private func fileToAppendTo(_ state: inout State) -> File {
    let limit = max(budget.fileBytes, state.files.reduce(0) { $0 + $1.liveBytes } / 8)
    if let newest = state.newest, newest.valueBytes < limit { return newest }
    let file = File(number: state.nextFile)
    state.nextFile += 1
    state.files.append(file)
    state.newest = file
    return file
  }
}
