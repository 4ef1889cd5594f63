import Synchronization

/// A value that one thread at a time replaces, and that any thread reads without a lock.
///
/// A reader loads a pointer and copies the value, and the writer must not free the value in between. So readers count
/// themselves for that moment. A replaced value is freed once the writer has seen no reader: whoever comes later
/// finds the new pointer. Neither side ever waits for the other.
///
/// `@unchecked Sendable`: `replaced` belongs to the writer.
final class PublishedValue<Value: Sendable>: @unchecked Sendable {
  private let current: Atomic<UnsafeMutablePointer<Value>>
  private let readers: Atomic<Int> = Atomic(0)
  private var replaced: [UnsafeMutablePointer<Value>] = []

  init(_ value: Value) { current = Atomic(Self.box(value)) }

  deinit {
    replaced.append(current.load(ordering: .sequentiallyConsistent))
    reclaim()
  }

  /// - Parameter part: copies what the caller needs, and does nothing else.
  @inline(__always)
  func read<Part>(_ part: (borrowing Value) -> Part) -> Part {
    readers.add(1, ordering: .sequentiallyConsistent)
    defer { readers.subtract(1, ordering: .sequentiallyConsistent) }
    return part(current.load(ordering: .sequentiallyConsistent).pointee)
  }

  func publish(_ value: Value) {
    replaced.append(current.exchange(Self.box(value), ordering: .sequentiallyConsistent))
    reclaim()
  }

  /// Frees the replaced values, unless a reader is at work. For the writer.
  ///
  /// - Returns: whether none is left.
  @discardableResult
  func reclaim() -> Bool {
    if replaced.isEmpty { return true }
    guard readers.load(ordering: .sequentiallyConsistent) == 0 else { return false }
    while let pointer = replaced.popLast() { pointer.deinitialize(count: 1).deallocate() }
    return true
  }

  private static func box(_ value: Value) -> UnsafeMutablePointer<Value> {
    let pointer = UnsafeMutablePointer<Value>.allocate(capacity: 1)
    pointer.initialize(to: value)
    return pointer
  }
}
