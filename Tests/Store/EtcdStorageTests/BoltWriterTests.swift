import Bolt
import Primitives
import Testing

/// What is written is read back, whatever the sizes. Whether bbolt reads it too is seen in ConformanceTests, by
/// `etcdutl`.
@Suite struct BoltWriterTests {
  @Test("Values of any size fill their pages", arguments: [300, 2_100, 4_200, 70_000])
  func density(valueBytes: Int) throws {
    var writer = BoltWriter { _, _ in }
    try writer.beginBucket("key")
    let value = [UInt8](repeating: 1, count: valueBytes)
    for index in 1_000..<2_000 { try value.withUnsafeBytes { try writer.add(key: "\(index)".utf8, value: $0) } }
    #expect(try writer.finish() < (valueBytes + 40) * 1_100)
  }

  @Test("No write is empty, also where the last page fills the buffer")
  func lastWrite() throws {
    for pages in 55...65 {
      var writer = BoltWriter { _, bytes in #expect(!bytes.isEmpty) }
      try writer.beginBucket("key")
      try [UInt8](repeating: 1, count: pages * 4_096).withUnsafeBytes { try writer.add(key: "k".utf8, value: $0) }
      _ = try writer.finish()
    }
  }

  @Test("Buckets come back whole, from none to thousands of entries", arguments: [512, 4096])
  func roundTrip(pageBytes: Int) throws {
    var random = RandomSource(seed: UInt64(pageBytes))
    let sizes = [("one", 1), ("none", 0), ("many", 20_000), ("some", 40)]
    var expected: [String: [(key: [UInt8], value: [UInt8])]] = [:]
    for (name, count) in sizes {
      expected[name] = (0..<count).map { index in
        // Most are small; some take pages of their own.
        let length = random.below(50) == 0 ? random.below(20_000) : random.below(60)
        let key = Array("key \(1_000_000 + index)".utf8)
        return (key, [UInt8](repeating: UInt8(truncatingIfNeeded: index), count: Int(length)))
      }
    }
    var file: [UInt8] = []
    var isWritten: [Bool] = []
    var writer = BoltWriter(pageBytes: pageBytes) { offset, bytes in
      let range = Int(offset)..<(Int(offset) + bytes.count)
      if file.count < range.upperBound {
        file += [UInt8](repeating: 0xEE, count: range.upperBound - file.count)
        isWritten += [Bool](repeating: false, count: range.upperBound - isWritten.count)
      }
      #expect(!isWritten[range].contains(true), "each byte is written once")
      file.replaceSubrange(range, with: bytes)
      for index in range { isWritten[index] = true }
    }
    for (name, _) in sizes {
      try writer.beginBucket(name)
      for entry in expected[name]! {
        try entry.value.withUnsafeBytes { try writer.add(key: entry.key, value: $0) }
      }
    }
    #expect(try writer.finish() == UInt64(file.count))
    #expect(!isWritten.contains(false))

    let written = file
    let database = try BoltDatabase(size: UInt64(written.count)) { offset, count in
      Array(written[min(Int(offset), written.count)...].prefix(count))
    }
    var names: [String] = []
    var buckets = database.root.entries()
    while let bucket = try buckets.next() {
      let name = String(decoding: bucket.key, as: UTF8.self)
      names.append(name)
      var rest = expected[name]![...]
      var entries = try bucket.bucket.entries()
      while let entry = try entries.next() {
        let next = rest.popFirst()
        let wanted = try #require(next)
        guard entry.key.elementsEqual(wanted.key), entry.value.elementsEqual(wanted.value) else {
          Issue.record("\(name) differs at \(String(decoding: wanted.key, as: UTF8.self))")
          return
        }
      }
      #expect(rest.isEmpty)
    }
    #expect(names == ["many", "none", "one", "some"])
  }
}
