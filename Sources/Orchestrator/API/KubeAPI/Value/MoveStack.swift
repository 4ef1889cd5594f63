/// A stack whose top moves into an array. An `Array` would retain each element for the copy and release it again.
///
/// Its owner never copies it, and calls `destroy`. (As a noncopyable type it crashes the optimizer of Swift 6.3.)
struct MoveStack<Element> {
  private var storage = UnsafeMutableBufferPointer<Element>(start: nil, count: 0)
  private(set) var count = 0

  /// Valid until the next change of the stack.
  var all: UnsafeMutableBufferPointer<Element> { UnsafeMutableBufferPointer(start: storage.baseAddress, count: count) }

  mutating func push(_ element: consuming Element) {
    if count == storage.count { grow() }
    storage.initializeElement(at: count, to: element)
    count += 1
  }

  /// Removes the elements from `start` on.
  mutating func pop(from start: Int) -> [Element] {
    let top = UnsafeMutableBufferPointer(rebasing: storage[start..<count])
    count = start
    return Array(unsafeUninitializedCapacity: top.count) { $1 = $0.moveInitialize(fromContentsOf: top) }
  }

  private mutating func grow() {
    let larger = UnsafeMutableBufferPointer<Element>.allocate(capacity: max(24, 2 * count))
    _ = larger.moveInitialize(fromContentsOf: all)
    storage.deallocate()
    storage = larger
  }

  /// Frees the elements and the memory.
  mutating func destroy() {
    all.deinitialize()
    storage.deallocate()
    self = MoveStack()
  }
}
