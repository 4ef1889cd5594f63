extension StoreMemory {
  /// For a store that is built only to check a snapshot. Its values can't be read.
  public static var keysOnly: StoreMemory {
    StoreMemory(values: DiscardedValues(), inlineBytes: 0, leastValueBytes: 16, responseBytes: 0)
  }
}

private final class DiscardedValues: ValueStore {
  var hasLostValue: Bool { true }

  func add(_ value: UnsafeRawBufferPointer) -> ValueHandle {
    ValueHandle(block: Unmanaged.passUnretained(self).toOpaque(), index: 0)
  }

  func read(_ handle: ValueHandle, readsFiles: Bool, into output: inout [UInt8]) -> Bool { false }

  func release(_ handle: ValueHandle, size: Int) {}
}
