import Primitives

// Tombstones beyond the memory budget
// ===================================
//
// The problem. A deletion frees nothing until it is compacted. It adds a tombstone for each key, which is about as
// large as the key's record. So deleting keys to make room in a full store first doubles its memory, and a committed
// entry can't be refused.
//
// The design. Beyond a threshold, tombstones and their tree nodes are allocated in *chunks*: memory-mapped scratch
// files. The kernel writes their pages out and reclaims them as the member's memory limit demands. They are reached
// through ordinary pointers, so readers are unaffected, and no replicated state depends on spilling. Each tombstone has a
// checksum, which is checked whenever a tree hands it out or compares it. So has each node: see `Node+Checksum.swift`.
//
// Chunks are filled in order, and compaction frees tombstones in the same order. So a chunk only counts its bytes in
// use, and is freed as a whole. Tree nodes are allocated and freed with every published view, so their blocks are
// reused.

/// File-backed memory, which the kernel can reclaim. It stays valid as long as this object lives.
public protocol SpillChunk: AnyObject {
  /// Aligned to 16 bytes at least.
  var bytes: UnsafeMutableRawBufferPointer { get }
  /// Writes out the dirty pages, which the kernel can't reclaim quickly. Blocks.
  func flush()
}

/// When tombstones leave memory, and where they go.
public struct SpillSettings: Sendable {
  /// New tombstones spill while the store holds at least this much memory.
  let thresholdBytes: Int
  /// Makes a chunk of at least so many bytes; nil if the disk has no room. Blocks.
  let makeChunk: @Sendable (Int) -> (any SpillChunk)?

  public init(thresholdBytes: Int, makeChunk: @escaping @Sendable (Int) -> (any SpillChunk)?) {
    self.thresholdBytes = thresholdBytes
    self.makeChunk = makeChunk
  }
}

/// The chunks of one `Arena`.
final class SpillArea {
  private final class Chunk {
    let memory: any SpillChunk
    let addresses: Range<UnsafeMutableRawPointer>
    var next: UnsafeMutableRawPointer
    var usedBytes: Int = 0

    init?(_ memory: any SpillChunk) {
      guard let start = memory.bytes.baseAddress else { return nil }
      (self.memory, addresses, next) = (memory, start..<start + memory.bytes.count, start)
    }
  }

  /// After creating a chunk has failed, this many allocations fail without trying the disk again.
  private static let allocationsPerRetry: Int = 256

  private let settings: SpillSettings
  /// Sorted by address.
  private var chunks: [Chunk] = []
  private var newest: Chunk?
  /// Freed blocks of the sizes of leaves and inner nodes.
  private var freeNodes: [Int: [UnsafeMutableRawPointer]] = [:]
  private var allocationsUntilRetry: Int = 0
  private(set) var usedBytes: Int = 0

  init(_ settings: SpillSettings) { self.settings = settings }

  /// Nil if the disk has no room.
  func allocate(_ size: Int) -> UnsafeMutableRawPointer? {
    let reused: UnsafeMutableRawPointer? = Self.isOfNode(size) ? freeNodes[size]?.popLast() : nil
    guard let address = reused ?? extend(by: (size + 15) & ~15), let index = index(of: address) else { return nil }
    chunks[index].usedBytes += size
    usedBytes += size
    return address
  }

  /// - Returns: false if the block is not one of this area.
  func free(_ address: UnsafeMutableRawPointer, size: Int) -> Bool {
    guard let index = index(of: address) else { return false }
    let chunk: Chunk = chunks[index]
    chunk.usedBytes -= size
    usedBytes -= size
    if chunk.usedBytes == 0 {
      freeNodes = freeNodes.mapValues { $0.filter { !chunk.addresses.contains($0) } }
      chunks.remove(at: index)
      if newest === chunk { newest = nil }
    } else if Self.isOfNode(size) {
      freeNodes[size, default: []].append(address)
    }
    return true
  }

  /// The bytes of a node with its checksum.
  static func blockSize(ofNodeAt height: Int) -> Int {
    Node.checksumSize + (height == 0 ? Node.leafSize : Node.innerSize)
  }

  private static func isOfNode(_ size: Int) -> Bool { size == blockSize(ofNodeAt: 0) || size == blockSize(ofNodeAt: 1) }

  private func extend(by size: Int) -> UnsafeMutableRawPointer? {
    if let newest, newest.addresses.upperBound - newest.next >= size {
      defer { newest.next += size }
      return newest.next
    }
    newest.take()?.memory.flush()
    allocationsUntilRetry -= 1
    guard allocationsUntilRetry < 0 else { return nil }
    guard let chunk = settings.makeChunk(size).flatMap({ Chunk($0) }) else {
      allocationsUntilRetry = Self.allocationsPerRetry
      return nil
    }
    chunks.insert(chunk, at: firstChunk(endingAfter: chunk.next))
    newest = chunk
    return extend(by: size)
  }

  private func index(of address: UnsafeMutableRawPointer) -> Int? {
    let index: Int = firstChunk(endingAfter: address)
    return index < chunks.count && chunks[index].addresses.contains(address) ? index : nil
  }

  private func firstChunk(endingAfter address: UnsafeMutableRawPointer) -> Int {
    chunks.partitioningIndex { $0.addresses.upperBound > address }
  }
}
