import Testing

@testable import MVCC

@Suite struct SpillChecksumTests {
  /// Lends a spilled tombstone, and the bytes that it takes.
  private func withTombstone(_ body: (Record, UnsafeMutableRawBufferPointer) -> Void) {
    let previous = Array("key".utf8).withUnsafeBytes { Record.makeTombstone(key: $0, modRevision: 5, links: nil) }
    let links = Record.Links(previous: previous, skip: previous, skipRevision: 5)
    let made = Record.makeTombstone(key: previous.key, modRevision: 7, links: links)
    let page = UnsafeMutableRawPointer.allocate(byteCount: 256, alignment: 16)
    defer {
      previous.deallocate()
      made.deallocate()
      page.deallocate()
    }
    #expect(made.isIntact)
    body(made.makeSpilledCopy(at: page), UnsafeMutableRawBufferPointer(start: page, count: made.spilledSize))
  }

  @Test func `a changed byte and a lost page are noticed`() {
    withTombstone { tombstone, bytes in
      for offset in bytes.indices {
        bytes[offset] ^= 0x14
        #expect(!tombstone.isIntact, "byte \(offset)")
        bytes[offset] ^= 0x14
      }
      #expect(tombstone.isIntact)
      bytes.initializeMemory(as: UInt8.self, repeating: 0)
      #expect(!tombstone.isIntact)
    }
  }

  @Test func `new links and a copy in memory are no damage`() {
    withTombstone { tombstone, _ in
      tombstone.setLinks(Record.Links(previous: tombstone, skip: tombstone, skipRevision: 6))
      let memory = UnsafeMutableRawPointer.allocate(byteCount: tombstone.allocatedSize, alignment: 16)
      defer { memory.deallocate() }
      #expect(tombstone.isIntact && tombstone.makeCopy(at: memory).isIntact)
    }
  }
}
