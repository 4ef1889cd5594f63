import EtcdWire
import Primitives

/// Why a snapshot can't be restored.
public struct SnapshotError: CausedError, Sendable, CustomStringConvertible {
  public enum Code: Hashable, Sendable {
    /// The stream isn't a snapshot, or one of a later format.
    case unknownFormat
    /// The stream contradicts itself.
    case corrupt
    /// The stream ended too early, or goes on behind its end.
    case wrongLength
    /// The stream is sound, but its values fit neither on the disk nor into memory.
    case noRoom
  }
  public var code: Code
  public var message: String
  /// Where, in bytes from the start of the stream.
  public var offset: Int
  public var cause: (any Error)?

  public var description: String { code == .noRoom ? message : "\(message), at byte \(offset) of the snapshot" }
}

/// Builds a store from a snapshot's chunks.
///
/// Corrupt input throws and never traps: what each record claims is checked against those before
/// it, as far as they say. After an error the restorer is of no more use.
///
/// ```swift
/// var restorer = StoreRestorer()
/// while let chunk = reader.next() { try restorer.restore(chunk) }
/// let store = try restorer.finish()
/// ```
public struct StoreRestorer {
  private enum State {
    case header
    case auth(leases: UInt64)
    case leases(left: UInt64)
    case records
    case complete
  }

  private var state = State.header
  private let store = Store()
  /// The beginning of an item whose end hasn't come yet.
  private var pending: [UInt8] = []
  /// Bytes of the stream before `pending`.
  private var consumed = 0

  private var revision: Int64 = 1
  private var stateHash: UInt64 = 0
  private var appliedIndex = LogIndex.zero
  private var recordCount: UInt64 = 0
  private var lastLease: Int64?
  /// Live records whose lease isn't there.
  private var strayRecords = 0
  private var isPastBase = false
  private var lastRevision: Int64 = 0

  public init() {}

  /// Builds a store that keeps within `memory`.
  ///
  /// - Parameter streamBytes: the length of the stream. If not all of it fits into records, every value is external:
  ///   those that happen to come first would take the memory that the other keys need, and a state would need more at a
  ///   start than it did before.
  public init(memory: StoreMemory?, streamBytes: UInt64) {
    guard let memory else { return }
    store.limit(to: memory)
    if streamBytes > memory.inlineBytes { store.arena.inlineBytes = 0 }
    // The same goes for tombstones. A small record takes up to six times its bytes in the stream.
    if streamBytes > store.arena.spillBytes / 6 { store.arena.spillBytes = 0 }
  }

  /// Takes the next bytes of the stream, cut anywhere.
  public mutating func restore(_ chunk: UnsafeRawBufferPointer) throws(SnapshotError) {
    if let cause = store.arena.memory?.values.overflow(storeBytes: store.memoryBytes) {
      throw SnapshotError(code: .noRoom, message: "\(cause)", offset: consumed, cause: cause)
    }
    // Only the item that the chunks share is copied, in steps that double.
    var start: Int = 0
    while !pending.isEmpty, start < chunk.count {
      let (held, end): (Int, Int) = (pending.count, min(chunk.count, start + pending.count))
      pending.append(contentsOf: UnsafeRawBufferPointer(rebasing: chunk[start..<end]))
      let bytes: [UInt8] = pending
      let used: Int = try bytes.withUnsafeBufferPointer { bytes throws(SnapshotError) in
        try consume(UnsafeRawBufferPointer(bytes))
      }
      start = used == 0 ? end : start + used - held
      if used > 0 { pending = [] }
    }
    guard pending.isEmpty else { return }
    start += try consume(UnsafeRawBufferPointer(rebasing: chunk[start...]))
    pending.append(contentsOf: UnsafeRawBufferPointer(rebasing: chunk[start...]))
  }

  /// Takes the next bytes of the stream, cut anywhere.
  public mutating func restore(_ chunk: [UInt8]) throws(SnapshotError) {
    var failure: SnapshotError?
    chunk.withUnsafeBytes { chunk in
      do throws(SnapshotError) { try restore(chunk) } catch { failure = error }
    }
    if let failure { throw failure }
  }

  /// The store, once the whole stream has been taken.
  public mutating func finish() throws(SnapshotError) -> Store {
    guard case .complete = state else {
      throw error(.wrongLength, "the snapshot ends too early")
    }
    guard strayRecords == 0 else { throw error(.corrupt, "a key's lease is missing") }
    store.root.revision = revision
    store.arena.inlineBytes = store.arena.memory?.inlineBytes ?? .max
    store.arena.spillBytes = store.arena.memory?.spill?.thresholdBytes ?? .max
    store.stateHash = stateHash
    store.appliedIndex = appliedIndex
    return store
  }

  // MARK: Items

  /// Takes as many whole items as there are.
  ///
  /// - Returns: how many bytes they took.
  private mutating func consume(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) -> Int {
    var used = 0
    while true {
      let rest = UnsafeRawBufferPointer(rebasing: bytes[used...])
      let taken: Int
      switch state {
      case .header: taken = try takeHeader(rest)
      case .auth(let leases): taken = try takeAuth(rest, leases)
      case .leases(let left): taken = try takeLease(rest, left)
      case .records: taken = try takeRecord(rest)
      case .complete:
        if !rest.isEmpty { throw error(.wrongLength, "bytes follow the snapshot's end") }
        taken = 0
      }
      if taken == 0 { return used }
      used += taken
      consumed += taken
    }
  }

  private mutating func takeHeader(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) -> Int {
    guard bytes.count >= SnapshotFormat.headerSize else { return 0 }
    let version = bytes.integer(at: 4, as: UInt32.self)
    guard bytes.integer(at: 0, as: UInt32.self) == SnapshotFormat.magic,
      version == SnapshotFormat.version || version == SnapshotFormat.versionWithoutAuth
    else { throw error(.unknownFormat, "not a snapshot of format 1 or 2") }
    revision = bytes.integer(at: 8)
    let compactRevision: Int64 = bytes.integer(at: 16)
    stateHash = bytes.integer(at: 24)
    appliedIndex = LogIndex(bytes.integer(at: 32, as: UInt64.self))
    guard revision >= 1, compactRevision >= -1, compactRevision <= revision else {
      throw error(.corrupt, "invalid revisions")
    }
    store.root.compactRevision = compactRevision
    let leases: UInt64 = bytes.integer(at: 40)
    state = version == SnapshotFormat.version ? .auth(leases: leases) : Self.afterAuth(leases)
    return SnapshotFormat.headerSize
  }

  private static func afterAuth(_ leases: UInt64) -> State {
    leases == 0 ? .records : .leases(left: leases)
  }

  private mutating func takeAuth(
    _ bytes: UnsafeRawBufferPointer, _ leases: UInt64
  ) throws(SnapshotError) -> Int {
    guard bytes.count >= 4 else { return 0 }
    let length = Int(bytes.integer(at: 0, as: UInt32.self))
    guard length <= SnapshotFormat.authMaximum else {
      throw error(.corrupt, "too many users and roles")
    }
    guard bytes.count >= 4 + length else { return 0 }
    do throws(ByteReaderError) {
      store.auth = try AuthState(
        encoded: UnsafeRawBufferPointer(rebasing: bytes[4..<(4 + length)]))
    } catch {
      throw self.error(.corrupt, "invalid users or roles: \(error)").caused(by: error)
    }
    state = Self.afterAuth(leases)
    return 4 + length
  }

  private mutating func takeLease(
    _ bytes: UnsafeRawBufferPointer, _ left: UInt64
  ) throws(SnapshotError) -> Int {
    guard bytes.count >= SnapshotFormat.leaseSize else { return 0 }
    let id: Int64 = bytes.integer(at: 0)
    let granted: Int64 = bytes.integer(at: 8)
    let remaining: Int64 = bytes.integer(at: 16)
    guard id != 0, lastLease.map({ $0 < id }) ?? true, granted >= 1,
      granted <= Limits.maximumLeaseSeconds, remaining >= 0, remaining <= granted
    else { throw error(.corrupt, "an invalid lease") }
    lastLease = id
    store.restoreLease(id: id, granted: granted, remaining: remaining)
    state = left == 1 ? .records : .leases(left: left - 1)
    return SnapshotFormat.leaseSize
  }

  private mutating func takeRecord(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) -> Int {
    guard let first = bytes.first else { return 0 }
    guard let kind = SnapshotFormat.Kind(rawValue: first) else {
      throw error(.corrupt, "a record of unknown kind")
    }
    if kind == .end {
      guard bytes.count >= 9 else { return 0 }
      guard bytes.integer(at: 1, as: UInt64.self) == recordCount else {
        throw error(.corrupt, "the snapshot's record count does not match")
      }
      state = .complete
      return 9
    }
    guard bytes.count >= 5 else { return 0 }
    let length = Int(bytes.integer(at: 1, as: UInt32.self))
    guard length <= SnapshotFormat.recordMaximum else {
      throw error(.corrupt, "a record that is too long")
    }
    guard bytes.count >= 5 + length else { return 0 }
    if isPastBase, recordCount % UInt64(Lookahead.distance) == 0 { lookAhead(in: bytes) }
    try addRecord(kind, UnsafeRawBufferPointer(rebasing: bytes[5..<(5 + length)]))
    recordCount += 1
    return 5 + length
  }

  /// Events come in any order of keys, so their paths are fetched side by side: see ``Lookahead``.
  private func lookAhead(in bytes: UnsafeRawBufferPointer) {
    guard store.root.live.count >= store.leastElementsForLookahead else { return }
    var keys: InlineArray<16, UnsafeRawBufferPointer> = InlineArray(repeating: .none)
    var (count, offset, isAscending): (Int, Int, Bool) = (0, 0, true)
    while count < keys.count, offset + 5 < bytes.count {
      var fields: FieldReader = FieldReader(UnsafeRawBufferPointer(rebasing: bytes[(offset + 5)...]))
      guard (try? fields.next()) == true, fields.tag == 0x0A, let key = try? fields.bytes() else { break }
      isAscending = isAscending && (count == 0 || keys[count - 1].precedes(key))
      keys[count] = key
      count += 1
      offset += 5 + Int(bytes.integer(at: offset + 1, as: UInt32.self))
    }
    if !isAscending { Lookahead.fetch(store.root.live, keys, count) }
  }

  private mutating func addRecord(
    _ kind: SnapshotFormat.Kind, _ bytes: UnsafeRawBufferPointer
  ) throws(SnapshotError) {
    let keyValue: KeyValue
    do throws(WireError) { keyValue = try KeyValue(bytes) } catch {
      throw self.error(.corrupt, "a record that is not a KeyValue: \(error)").caused(by: error)
    }
    guard !keyValue.key.isEmpty, keyValue.encodedSize == bytes.count else {
      throw error(.corrupt, "a record is not canonically encoded")
    }
    let compactRevision = store.root.compactRevision
    var (cursor, exists) = store.root.live.descend(to: TreeKey(keyValue.key))
    let existing: Record? = exists ? cursor.record : nil
    let modRevision = keyValue.modRevision
    if kind == .base {
      guard !isPastBase, modRevision > 0, modRevision < compactRevision, existing == nil else {
        throw error(.corrupt, "a record from before the compaction is misplaced or repeated")
      }
    } else {
      isPastBase = true
      guard modRevision > 1, modRevision >= compactRevision, modRevision >= lastRevision,
        modRevision <= revision
      else { throw error(.corrupt, "an event's revision is out of order or out of range") }
      lastRevision = modRevision
    }

    // A superseded record's lease may be gone; a live one's may not.
    if let existing, isWithoutItsLease(existing.numbers.lease) { strayRecords -= 1 }
    if kind != .tombstone && isWithoutItsLease(keyValue.lease) { strayRecords += 1 }

    if kind == .tombstone {
      guard keyValue.createRevision == 0, keyValue.version == 0, keyValue.lease == 0,
        keyValue.value.isEmpty, existing != nil || modRevision == compactRevision
      else { throw error(.corrupt, "an invalid deletion") }
      store.restoreTombstone(keyValue.key, modRevision: modRevision)
      return
    }
    guard keyValue.createRevision > 0, keyValue.createRevision <= modRevision,
      keyValue.version != 0,
      existing == nil || existing?.numbers.createRevision == keyValue.createRevision
    else { throw error(.corrupt, "an invalid record") }
    store.restoreRecord(keyValue, isEvent: kind == .put, over: existing, at: &cursor)
  }

  private func isWithoutItsLease(_ lease: Int64) -> Bool {
    lease != 0 && store.root.lease(lease) == nil
  }

  private func error(_ code: SnapshotError.Code, _ message: String) -> SnapshotError {
    SnapshotError(code: code, message: message, offset: consumed)
  }
}

extension SnapshotFormat {
  /// No command is longer, and a record is at most a command and its numbers.
  static let recordMaximum = Limits.maximumCommandBytes + 128
}

extension UnsafeRawBufferPointer {
  /// A little-endian integer at an offset that the caller has checked.
  fileprivate func integer<Value: FixedWidthInteger>(
    at offset: Int, as type: Value.Type = Value.self
  ) -> Value {
    Value(littleEndian: loadUnaligned(fromByteOffset: offset, as: Value.self))
  }
}
