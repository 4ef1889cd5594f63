import MVCC
import Synchronization

/// A value store in memory that knows what it still holds.
final class CountedValues: ValueStore {
  private let values = Mutex<[Int: [UInt8]]>([:])
  private let added = Atomic(0)

  var hasLostValue: Bool { false }
  var count: Int { values.withLock { $0.count } }
  var addedCount: Int { added.load(ordering: .relaxed) }

  /// Values go here once the store takes `inlineBytes`.
  func memory(inlineBytes: Int, spills: Bool = false) -> StoreMemory {
    StoreMemory(
      values: self, inlineBytes: inlineBytes, leastValueBytes: 1, responseBytes: 1 << 30,
      spill: spills ? SpillSettings(thresholdBytes: 0) { HeapChunk(size: max($0, 1 << 16)) } : nil)
  }

  func add(_ value: UnsafeRawBufferPointer) -> ValueHandle {
    let number = added.add(1, ordering: .relaxed).newValue
    let bytes = Array(value)
    values.withLock { $0[number] = bytes }
    return ValueHandle(block: UnsafeRawPointer(bitPattern: number)!, index: 0)
  }

  func read(_ handle: ValueHandle, readsFiles: Bool, into output: inout [UInt8]) -> Bool {
    let number = Int(bitPattern: handle.block)
    output += values.withLock { $0[number]! }
    return true
  }

  func release(_ handle: ValueHandle, size: Int) {
    let number = Int(bitPattern: handle.block)
    precondition(values.withLock { $0.removeValue(forKey: number) }?.count == size)
  }
}

private final class HeapChunk: SpillChunk {
  let bytes: UnsafeMutableRawBufferPointer

  init(size: Int) { bytes = .allocate(byteCount: size, alignment: 16) }
  deinit { bytes.deallocate() }
  func flush() {}
}
