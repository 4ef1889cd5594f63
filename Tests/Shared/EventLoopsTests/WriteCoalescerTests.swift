import EventLoops
import NIOCore
import NIOEmbedded
import Testing

@Suite("A write coalescer")
struct WriteCoalescerTests {
  @Test("joins small writes, passes large ones, and keeps the order and every promise")
  func joining() throws {
    let channel = EmbeddedChannel(handler: WriteCoalescer())
    let large = String(repeating: "x", count: 20_000)
    let writes = ["a", "b", large, "c", ""].map { channel.write(ByteBuffer(string: $0)) }
    channel.flush()
    var sent: [String] = []
    while let buffer = try channel.readOutbound(as: ByteBuffer.self) { sent.append(String(buffer: buffer)) }
    #expect(sent == ["ab", large, "c"])
    for write in writes { try write.wait() }
    #expect(try channel.finish().isClean)
  }
}
