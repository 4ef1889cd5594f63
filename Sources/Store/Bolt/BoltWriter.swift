import Primitives

// Writing bbolt databases
// =======================
//
// The problem. Tools and servers of etcd's read a store's state as a bbolt database. Such a file is a tree that
// grows where it is written to; ours is written once, from keys that come in their order, and may be larger than
// memory.
//
// The design. A sorted sequence makes a B+ tree from the left to the right: one page of each level is under way,
// and when it is full it goes out, and its first key and its number go into the level above. So no page is
// written twice, and what is held is one page a level. The metas, which name the root, come last; until then the
// file is no database.
//
//     entries  a b c d e          leaf [a b] -> page 3, (a, 3) goes up
//     two a page                  leaf [c d] -> page 4, (c, 4) goes up
//                                 leaf [e]   -> page 5, (e, 5); branch [a:3 c:4 e:5] -> page 6, the root
//
// Pages are filled whole. bbolt leaves room in them, for keys that come between others; etcd's records are never
// put between others. A page goes on over further ones until at most a sixteenth is unused: with a page each, records of
// just over 4 KiB would double the file.

/// Writes a bbolt database from front to back.
///
/// ```swift
/// var writer = BoltWriter { offset, bytes in … }
/// try writer.beginBucket("key")
/// try writer.add(key: key, value: value)  // in the order of keys
/// let size = try writer.finish()
/// ```
public struct BoltWriter {
  /// Writes bytes of the file: where, and which. Each byte is written once, the first ones last.
  public typealias Write = (_ offset: UInt64, _ bytes: [UInt8]) throws -> Void

  private let write: Write
  private let pageBytes: Int
  private let zeros: [UInt8]
  /// Pages that were not written yet, from `written` on.
  private var output: [UInt8] = []
  private var written: UInt64
  /// The pages under way of the current bucket, the leaf first. A level above is there once one below went out.
  private var levels: [PageDraft] = []
  /// Finished buckets, and the one under way: its root is not known yet.
  private var buckets: [(name: [UInt8], root: UInt64, sequence: UInt64)] = []

  private static let freeList: UInt64 = 2
  /// Bytes that are gathered before they are written.
  private static let writeBytes = 256 << 10

  /// - Parameter pageBytes: a power of two from 512 on.
  public init(pageBytes: Int = 4096, write: @escaping Write) {
    invariant(
      BoltDatabase.Limits.pageBytes.contains(UInt64(pageBytes)) && pageBytes.nonzeroBitCount == 1,
      "invalid page size \(pageBytes)")
    self.write = write
    self.pageBytes = pageBytes
    zeros = [UInt8](repeating: 0, count: pageBytes)
    written = Self.freeList * UInt64(pageBytes)
    appendPage(flags: 16, PageDraft(isLeaf: true))
  }

  /// Begins a bucket, which ends the one before. Each name comes once.
  ///
  /// - Parameter sequence: see `BoltBucket.sequence`.
  public mutating func beginBucket(_ name: String, sequence: UInt64 = 0) throws {
    try endBucket()
    buckets.append((Array(name.utf8), 0, sequence))
    levels = [PageDraft(isLeaf: true)]
  }

  /// Adds an entry to the current bucket, behind all that it has.
  public mutating func add(key: some Collection<UInt8>, value: UnsafeRawBufferPointer) throws {
    try Array(key).withUnsafeBytes { try add(key: $0, value: value) }
  }

  public mutating func add(key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) throws {
    invariant(!levels.isEmpty, "an entry before the first bucket")
    try add(to: 0, key: key, word: 0, value: value)
  }

  /// Writes what is left.
  ///
  /// - Returns: the file's size in bytes.
  public mutating func finish() throws -> UInt64 {
    try endBucket()
    levels = [PageDraft(isLeaf: true)]
    for bucket in buckets.sorted(by: { $0.name.lexicographicallyPrecedes($1.name) }) {
      var header: [UInt8] = []
      header.append(littleEndian: bucket.root)
      header.append(littleEndian: bucket.sequence)
      try header.withUnsafeBytes { try add(to: 0, key: bucket.name, word: 1, value: $0) }
    }
    let root = try finishTree()
    let pageCount = nextPage
    try flush()
    // Both are of the same state: there was no transaction before.
    try write(0, meta(0, root: root, pageCount: pageCount) + meta(1, root: root, pageCount: pageCount))
    return written
  }

  private mutating func endBucket() throws {
    if levels.isEmpty { return }
    buckets[buckets.count - 1].root = try finishTree()
  }

  // MARK: The tree

  /// - Parameter word: a leaf element's flags, or the page that a branch's leads to.
  private mutating func add(
    to level: Int, key: some Collection<UInt8>, word: UInt64, value: UnsafeRawBufferPointer
  ) throws {
    let (used, needed) = (levels[level].size, levels[level].size(adding: key.count + value.count))
    let room: Int = (used + pageBytes - 1) / pageBytes * pageBytes
    if !levels[level].isEmpty, needed > room, level > 0 || room - used <= room / 16 {
      try raise(level)
    }
    levels[level].append(key: key, word: word, value: value)
  }

  /// Puts a level's page out and tells the level above.
  private mutating func raise(_ level: Int) throws {
    let (number, firstKey) = (try put(levels[level]), Array(levels[level].firstKey))
    levels[level].removeAll()
    if level + 1 == levels.count { levels.append(PageDraft(isLeaf: false)) }
    try add(
      to: level + 1, key: firstKey, word: number,
      value: UnsafeRawBufferPointer(start: nil, count: 0))
  }

  /// Puts out what is under way. The page of the highest level is the root, since none of that level went out before.
  private mutating func finishTree() throws -> UInt64 {
    var level = 0
    while level + 1 < levels.count {
      try raise(level)
      level += 1
    }
    defer { levels = [] }
    return try put(levels[level])
  }

  // MARK: Pages

  private var nextPage: UInt64 { (written + UInt64(output.count)) / UInt64(pageBytes) }

  /// - Returns: the page's number.
  private mutating func put(_ page: PageDraft) throws -> UInt64 {
    let number = appendPage(flags: page.isLeaf ? 2 : 1, page)
    if output.count >= Self.writeBytes { try flush() }
    return number
  }

  @discardableResult
  private mutating func appendPage(flags: UInt16, _ page: PageDraft) -> UInt64 {
    let number = nextPage
    let pageCount = (page.size + pageBytes - 1) / pageBytes
    let end = output.count + pageCount * pageBytes
    output.append(littleEndian: number)
    output.append(littleEndian: flags)
    output.append(littleEndian: UInt16(page.count))
    output.append(littleEndian: UInt32(pageCount - 1))
    page.encode(into: &output)
    output.append(contentsOf: zeros[..<(end - output.count)])
    return number
  }

  private mutating func flush() throws {
    // The last page may have filled the buffer.
    if output.isEmpty { return }
    try write(written, output)
    written += UInt64(output.count)
    output.removeAll(keepingCapacity: true)
  }

  private func meta(_ number: UInt64, root: UInt64, pageCount: UInt64) -> [UInt8] {
    var page: [UInt8] = []
    page.append(littleEndian: number)
    page.append(littleEndian: 4 as UInt16)
    page.append(littleEndian: 0 as UInt16)
    page.append(littleEndian: 0 as UInt32)
    page.append(littleEndian: BoltDatabase.Limits.magic)
    page.append(littleEndian: BoltDatabase.Limits.version)
    page.append(littleEndian: UInt32(pageBytes))
    page.append(littleEndian: 0 as UInt32)
    page.append(littleEndian: root)
    page.append(littleEndian: 0 as UInt64)
    page.append(littleEndian: Self.freeList)
    page.append(littleEndian: pageCount)
    page.append(littleEndian: number)
    page.append(littleEndian: fnv64a(page[16..<72]))
    return page + [UInt8](repeating: 0, count: pageBytes - page.count)
  }
}

/// The elements of a page that is being filled.
private struct PageDraft {
  let isLeaf: Bool
  private var elements: [(word: UInt64, place: Int, keyBytes: Int, valueBytes: Int)] = []
  /// Keys and values, one behind the other.
  private var content: [UInt8] = []

  private static let elementBytes = 16

  init(isLeaf: Bool) { self.isLeaf = isLeaf }

  var isEmpty: Bool { elements.isEmpty }
  var count: Int { elements.count }
  var firstKey: ArraySlice<UInt8> { content.prefix(elements.first?.keyBytes ?? 0) }

  /// The bytes that the page takes.
  var size: Int {
    BoltDatabase.Limits.headerBytes + elements.count * Self.elementBytes + content.count
  }
  func size(adding bytes: Int) -> Int { size + Self.elementBytes + bytes }

  mutating func append(
    key: some Collection<UInt8>, word: UInt64, value: UnsafeRawBufferPointer
  ) {
    elements.append((word, content.count, key.count, value.count))
    content.append(contentsOf: key)
    content.append(contentsOf: value)
  }

  mutating func removeAll() {
    elements.removeAll(keepingCapacity: true)
    content.removeAll(keepingCapacity: true)
  }

  func encode(into output: inout [UInt8]) {
    withUnsafeTemporaryAllocation(of: UInt64.self, capacity: 2 * count) { words in
      for (index, element) in elements.enumerated() {
        let position: UInt64 = UInt64(UInt32((elements.count - index) * Self.elementBytes + element.place))
        let (keyBytes, valueBytes): (UInt64, UInt64) = (UInt64(element.keyBytes), UInt64(UInt32(element.valueBytes)))
        words[2 * index] = (isLeaf ? element.word | position << 32 : position | keyBytes << 32).littleEndian
        words[2 * index + 1] = (isLeaf ? keyBytes | valueBytes << 32 : element.word).littleEndian
      }
      output.append(
        contentsOf: UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(words)[..<(count * Self.elementBytes)]))
    }
    output.append(contentsOf: content)
  }
}
