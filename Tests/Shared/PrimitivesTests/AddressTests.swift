import Primitives
import Testing

@Suite struct AddressTests {
  @Test(arguments: [
    ("10.1.2.3/16", "10.1.0.0", "10.1.255.255", 65_536), ("0.0.0.0/0", "0.0.0.0", "255.255.255.255", 1 << 32),
    ("fd00::1:2/112", "fd00::1:0", "fd00::1:ffff", 65_536), ("::1/128", "::1", "::1", 1),
    ("::/0", "::", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", Int.max),
  ])
  func theEndsOfABlock(text: String, first: String, last: String, size: Int) throws {
    let block = try #require(CIDR(text))
    #expect(["\(block)", "\(block.first)", "\(block.last)"] == [text, first, last])
    #expect(block.size == size)
  }

  /// A debug build doesn't show the crash that a stored `UInt128` causes; its alignment of 16 does.
  @Test func anAddressStoresNo128BitInteger() { #expect(MemoryLayout<CIDR>.alignment == 8) }

  @Test func theFamiliesDoNotMix() throws {
    let (v4, v6) = (try #require(CIDR("0.0.0.0/0")), try #require(CIDR("::/0")))
    #expect(!v4.overlaps(v6) && !v6.contains(v4) && !v6.contains(IPAddress.loopback) && !v4.contains(v6[1]))
    #expect(IPAddress(v4: "::1") == nil && CIDR(v4Network: "::/0") == nil && CIDR(v4Network: "10.0.0.1/8") == nil)
    #expect(v6[1].isLoopback && v6[1].bytes == [UInt8](repeating: 0, count: 15) + [1])
  }

  @Test(arguments: [("10.0.0.1/30", "10.0.0.2", "10.0.0.3"), ("fd00::/64", "fd00::f:ffff", "fd00:0:0:1::")])
  func theLastAssignableAddress(text: String, last: String, next: String) throws {
    let pool = try #require(CIDR(pool: text))
    #expect(pool.assignableAddress(pool.assignableCount - 1) == last)
    #expect(pool.isAssignable(last) && !pool.isAssignable(next) && !pool.isAssignable("\(pool.first)"))
  }
}
