import Compression
import Testing

@Suite struct CompressionTests {
  /// Bytes that hardly compress, so that they fill several of the deflater's buffers.
  private static let noise: [UInt8] = {
    var state: UInt64 = 1
    return (0..<200_000).map { _ in
      state = state &* 6_364_136_223_846_793_005 &+ 1
      return UInt8(state >> 56)
    }
  }()

  @Test("gzip comes back in pieces of the asked size, and what follows the stream stays unread")
  func roundTrip() throws {
    var input = ArraySlice(try #require(GzipWriter.compress(Self.noise)))
    input.append(contentsOf: [1, 2, 3])
    let inflater = try #require(Inflater(.gzip))
    var output: [UInt8] = []
    while let (bytes, isEnd) = inflater.inflate(&input, limit: 1_000), isEnd || !bytes.isEmpty {
      #expect(bytes.count <= 1_000)
      output += bytes
      if isEnd { break }
    }
    #expect(output == Self.noise)
    #expect(input == [1, 2, 3])
  }

  @Test("A wrong checksum is damage")
  func checksum() throws {
    var bytes = try #require(GzipWriter.compress(Array("text".utf8)))
    bytes[bytes.count - 8] ^= 1
    var input = bytes[...]
    let result = try #require(Inflater(.gzip)).inflate(&input, limit: 100)
    #expect(result?.bytes == nil)
  }

  @Test("A flushed piece is readable at once, with the right dictionary only", arguments: ["options", "other"])
  func dictionary(known: String) throws {
    let text = Array("options options".utf8)
    let deflater = try #require(Deflater(.zlib(dictionary: Array("options".utf8)), level: .standard))
    var bytes: [UInt8] = []
    let isDone = deflater.deflate(text[...], flush: .sync, into: &bytes)
    #expect(isDone)
    var input = bytes[...]
    let result = try #require(Inflater(.zlib(dictionary: Array(known.utf8)))).inflate(&input, limit: 100)
    #expect(result?.bytes == (known == "options" ? text : nil))
  }
}
