import CStateHeap
import EtcdWire
import Primitives

/// One key at one revision, as it lies in memory: a few decoded facts, then the encoded
/// `mvccpb.KeyValue`, in one allocation of exactly that size.
///
/// The encoding is what clients get. It is written once, when the command is applied, with the
/// value last, so that a response copies bytes instead of encoding and a record without its value
/// is a prefix of it:
///
/// ```
///  0  i64  mod revision
///  8  u32  size of the encoding
/// 12  u32  size of the encoding without its value
/// 16  u32  size of the key
/// 20  u8   offset of the key in the encoding
/// 21  u8   flags
/// 22  u8   1 if it is transient, 2 if it has lent its value
/// 23  u8   of an external record: the index of its `ValueHandle`
/// 24       key(1) create_revision(2) mod_revision(3) version(4) lease(6) value(5)
/// ```
///
/// A tombstone, the mark of a deletion, holds key and mod revision only, as in etcd's delete
/// events. A record that superseded another one has its `Links` in front of all this. An external record
/// (`ValueStore.swift`) has the eight bytes of its handle's block in place of the value field. A spilled tombstone
/// (`SpillArea.swift`) is followed by a CRC-32C of all its bytes.
///
/// This is a pointer, not an owner: `Arena` says when a record is freed. Other threads may read a record as soon as it is
/// in a tree. It is never changed, but for byte 22, which only the writer looks at.
struct Record: Equatable {
  let address: UnsafeMutableRawPointer

  static let headerSize = 24
  private static let tombstoneFlag: UInt8 = 1
  private static let linkedFlag: UInt8 = 2
  private static let externalFlag: UInt8 = 4
  private static let spilledFlag: UInt8 = 8

  @inline(__always) init(address: UnsafeMutableRawPointer) { self.address = address }

  /// The bytes the record takes in memory.
  @inline(__always) var allocatedSize: Int {
    linksSize &+ Record.headerSize &+ (isExternal ? encodedSizeWithoutValue &+ 8 : encodedSize)
  }

  /// Where those bytes begin.
  @inline(__always) var start: UnsafeMutableRawPointer { address - linksSize }

  @inline(__always) var modRevision: Int64 { address.load(as: Int64.self) }
  @inline(__always) var encodedSize: Int {
    Int(address.load(fromByteOffset: 8, as: UInt32.self))
  }
  @inline(__always) var encodedSizeWithoutValue: Int {
    Int(address.load(fromByteOffset: 12, as: UInt32.self))
  }
  @inline(__always) private var keySize: Int {
    Int(address.load(fromByteOffset: 16, as: UInt32.self))
  }
  @inline(__always) private var keyOffset: Int {
    Int(address.load(fromByteOffset: 20, as: UInt8.self))
  }
  private var flags: UInt8 {
    get { address.load(fromByteOffset: 21, as: UInt8.self) }
    nonmutating set { address.storeBytes(of: newValue, toByteOffset: 21, as: UInt8.self) }
  }

  /// Whether this marks a deletion.
  @inline(__always) var isTombstone: Bool { flags & Record.tombstoneFlag != 0 }

  /// Whether this has `links`.
  @inline(__always) private var isLinked: Bool { flags & Record.linkedFlag != 0 }
  @inline(__always) private var linksSize: Int { isLinked ? Links.size : 0 }

  /// How older versions of the key are found; nil if this began its key's life.
  @inline(__always) var links: Links? {
    isLinked ? address.load(fromByteOffset: -Links.size, as: Links.self) : nil
  }

  /// Whether the transaction that made this record superseded it itself, so that no revision shows
  /// it. A server refuses such transactions; the state machine must stand them.
  var isTransient: Bool { address.load(fromByteOffset: 22, as: UInt8.self) == 1 }
  func markTransient() { address.storeBytes(of: 1, toByteOffset: 22, as: UInt8.self) }

  @inline(__always) var key: UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(
      start: address + (Record.headerSize &+ keyOffset), count: keySize)
  }

  /// The whole encoding, unless the record is external: see `Root.withEncoding`.
  @inline(__always) var encoded: UnsafeRawBufferPointer {
    assert(!isExternal, "an external record was read as a whole one")
    return UnsafeRawBufferPointer(start: address + Record.headerSize, count: encodedSize)
  }

  /// The encoding without the value field.
  @inline(__always) var encodedWithoutValue: UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: address + Record.headerSize, count: encodedSizeWithoutValue)
  }

  @inline(__always) func encoded(keysOnly: Bool) -> UnsafeRawBufferPointer {
    keysOnly ? encodedWithoutValue : encoded
  }

  /// The value, unless the record is external.
  var value: UnsafeRawBufferPointer { value(in: encoded) }

  /// Where the value lies in this record's whole encoding.
  func value(in encoding: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    let all = encodedSize
    let offset = encodedSizeWithoutValue
    guard all > offset, let start = UnsafeMutableRawPointer(mutating: encoding.baseAddress) else { return .none }
    // Tag and length stand before the value; the length's size follows from what is left.
    var reader = TrustedReader(start + (offset &+ 1))
    let size = Int(truncatingIfNeeded: reader.varint())
    return UnsafeRawBufferPointer(start: start + (all &- size), count: size)
  }

  /// Whether the value field is in a `ValueStore`.
  @inline(__always) var isExternal: Bool { flags & Record.externalFlag != 0 }

  /// Bytes of the value with its tag and length.
  @inline(__always) var valueFieldSize: Int { encodedSize &- encodedSizeWithoutValue }

  /// External records only.
  var valueHandle: ValueHandle {
    ValueHandle(
      block: address.loadUnaligned(
        fromByteOffset: Record.headerSize &+ encodedSizeWithoutValue, as: UnsafeRawPointer.self),
      index: address.load(fromByteOffset: 23, as: UInt8.self))
  }

  /// An external copy of this record, whose value field goes to `values`.
  func makeExternal(in values: any ValueStore) -> Record {
    let handle = values.add(UnsafeRawBufferPointer(rebasing: encoded[encodedSizeWithoutValue...]))
    let kept = linksSize + Record.headerSize + encodedSizeWithoutValue
    let start = state_allocate(kept + 8)
    start.copyMemory(from: address - linksSize, byteCount: kept)
    start.storeBytes(of: handle.block, toByteOffset: kept, as: UnsafeRawPointer.self)
    let copy = Record(address: start + linksSize)
    copy.flags |= Record.externalFlag
    copy.address.storeBytes(of: handle.index, toByteOffset: 23, as: UInt8.self)
    return copy
  }

  /// A copy of all its bytes. That of an external record has the same handle.
  func makeCopy(at start: UnsafeMutableRawPointer) -> Record {
    start.copyMemory(from: address - linksSize, byteCount: allocatedSize)
    let copy = Record(address: start + linksSize)
    copy.flags &= ~Record.spilledFlag
    return copy
  }

  /// For a copy of a record with links, before it is in a tree.
  func setLinks(_ links: Links) {
    invariant(isLinked, "a record has no room for links")
    address.storeBytes(of: links, toByteOffset: -Links.size, as: Links.self)
    if flags & Record.spilledFlag != 0 { seal() }
  }

  /// Whether a copy has taken over this external record's value, and will release it.
  var hasLentValue: Bool { address.load(fromByteOffset: 22, as: UInt8.self) == 2 }
  func markValueLent() { address.storeBytes(of: 2, toByteOffset: 22, as: UInt8.self) }

  /// The numbers between key and value.
  struct Numbers {
    var createRevision: Int64 = 0
    var version: Int64 = 0
    var lease: Int64 = 0
  }

  var numbers: Numbers {
    var numbers = Numbers()
    let end = address + (Record.headerSize &+ encodedSizeWithoutValue)
    var reader = TrustedReader(address + (Record.headerSize &+ keyOffset &+ keySize))
    while reader.position < end {
      let tag = reader.varint()
      let number = Int64(bitPattern: reader.varint())
      switch tag {
      case 0x10: numbers.createRevision = number
      case 0x20: numbers.version = number
      case 0x30: numbers.lease = number
      default: break
      }
    }
    return numbers
  }

  /// The lease that the key is attached to; 0 for none.
  var lease: Int64 { numbers.lease }

  /// Reads varints that this module wrote itself.
  private struct TrustedReader {
    var position: UnsafeMutableRawPointer
    init(_ position: UnsafeMutableRawPointer) { self.position = position }

    @inline(__always) mutating func varint() -> UInt64 {
      var value: UInt64 = 0
      var shift: UInt64 = 0
      while true {
        let byte = position.load(as: UInt8.self)
        position += 1
        value |= UInt64(byte & 0x7F) &<< shift
        if byte < 0x80 { return value }
        shift &+= 7
      }
    }
  }
}

// MARK: Spilled tombstones

extension Record {
  /// The bytes that a tombstone takes in a scratch file.
  var spilledSize: Int { allocatedSize &+ 4 }

  /// A copy of a tombstone with its checksum, in `spilledSize` bytes.
  func makeSpilledCopy(at start: UnsafeMutableRawPointer) -> Record {
    let copy = makeCopy(at: start)
    copy.flags |= Record.spilledFlag
    copy.seal()
    return copy
  }

  private var checksum: UInt32 { CRC32C.checksum(UnsafeRawBufferPointer(start: start, count: allocatedSize)) }

  private func seal() { start.storeBytes(of: checksum, toByteOffset: allocatedSize, as: UInt32.self) }

  /// False if the disk has changed a spilled tombstone. Damage may have cleared the flag, so a header that no record in
  /// memory has is checked too: one with zeros, or with flags that are not in use.
  @inline(__always) var isIntact: Bool { (flags & 0x78 == 0 && (2...6).contains(keyOffset)) || hasItsChecksum }

  @inline(never) private var hasItsChecksum: Bool {
    // A tombstone has no value, so its two sizes are equal. They say where the checksum is.
    flags & ~Record.linkedFlag == Record.tombstoneFlag | Record.spilledFlag && encodedSize == encodedSizeWithoutValue
      && start.loadUnaligned(fromByteOffset: allocatedSize, as: UInt32.self) == checksum
  }

  /// A record from a tree that may hold spilled tombstones. Damage ends the process before it reaches a client or a
  /// snapshot, and the next start makes the tombstones again from the log.
  @inline(__always) init(checking address: UnsafeMutableRawPointer) {
    self.init(address: address)
    if !isIntact { fatalError("a deleted key's record was damaged in a scratch file; check the disk, and start again") }
  }
}

extension Record {
  /// Makes a record. O(key + value): one allocation, each byte copied once.
  ///
  /// `key` must not be empty. The sizes were bounded by `Limits.maximumCommandBytes`, so that they
  /// fit into 32 bits.
  static func make(
    key: UnsafeRawBufferPointer, createRevision: Int64, modRevision: Int64, version: Int64,
    lease: Int64, value: UnsafeRawBufferPointer, links: Links?, isTombstone: Bool = false
  ) -> Record {
    let keyOffset = 1 &+ varintSize(UInt64(key.count))
    let numbersSize =
      size(of: createRevision) &+ size(of: modRevision) &+ size(of: version) &+ size(of: lease)
    let withoutValue = keyOffset &+ key.count &+ numbersSize
    var total = withoutValue
    if !value.isEmpty { total &+= 1 &+ varintSize(UInt64(value.count)) &+ value.count }

    var address = state_allocate((links == nil ? 0 : Links.size) &+ headerSize &+ total)
    var flags = isTombstone ? tombstoneFlag : 0
    if let links {
      address.storeBytes(of: links, as: Links.self)
      address += Links.size
      flags |= linkedFlag
    }
    address.storeBytes(of: modRevision, as: Int64.self)
    address.storeBytes(of: UInt32(total), toByteOffset: 8, as: UInt32.self)
    address.storeBytes(of: UInt32(withoutValue), toByteOffset: 12, as: UInt32.self)
    address.storeBytes(of: UInt32(key.count), toByteOffset: 16, as: UInt32.self)
    address.storeBytes(
      of: UInt32(keyOffset) | UInt32(flags) << 8, toByteOffset: 20, as: UInt32.self)

    var writer = RecordWriter(position: address + headerSize)
    writer.write(tag: 0x0A, bytes: key)
    writer.write(tag: 0x10, number: createRevision)
    writer.write(tag: 0x18, number: modRevision)
    writer.write(tag: 0x20, number: version)
    writer.write(tag: 0x30, number: lease)
    if !value.isEmpty { writer.write(tag: 0x2A, bytes: value) }
    invariant(
      writer.position == address + (headerSize &+ total), "a record's encoding missed its size")
    return Record(address: address)
  }

  static func makeTombstone(key: UnsafeRawBufferPointer, modRevision: Int64, links: Links?) -> Record {
    make(
      key: key, createRevision: 0, modRevision: modRevision, version: 0, lease: 0, value: .none,
      links: links, isTombstone: true)
  }

  /// Frees the memory. Only `Arena` may.
  @inline(__always) func deallocate() { state_free(start) }

  @inline(__always) private static func size(of number: Int64) -> Int {
    number == 0 ? 0 : 1 &+ varintSize(UInt64(bitPattern: number))
  }

  /// Writes fields into memory whose size was computed beforehand.
  private struct RecordWriter {
    var position: UnsafeMutableRawPointer

    @inline(__always) mutating func write(tag: UInt8, number: Int64) {
      if number == 0 { return }
      position.storeBytes(of: tag, as: UInt8.self)
      position += 1
      write(varint: UInt64(bitPattern: number))
    }

    @inline(__always) mutating func write(tag: UInt8, bytes: UnsafeRawBufferPointer) {
      position.storeBytes(of: tag, as: UInt8.self)
      position += 1
      write(varint: UInt64(bytes.count))
      if let source = bytes.baseAddress {
        position.copyMemory(from: source, byteCount: bytes.count)
        position += bytes.count
      }
    }

    @inline(__always) private mutating func write(varint value: UInt64) {
      var rest = value
      while rest >= 0x80 {
        position.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, as: UInt8.self)
        position += 1
        rest &>>= 7
      }
      position.storeBytes(of: UInt8(truncatingIfNeeded: rest), as: UInt8.self)
      position += 1
    }
  }
}
