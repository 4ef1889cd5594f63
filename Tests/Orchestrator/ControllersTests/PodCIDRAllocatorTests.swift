import Primitives
import Testing

@testable import Controllers

/// Which addresses a node's pods get.
@Suite("An allocated pod CIDR")
struct PodCIDRAllocatorTests {
  @Test(
    "is the first that overlaps nobody's",
    arguments: [
      ("10.244.0.0/16", 24, [], "10.244.0.0/24"),
      ("10.244.0.0/16", 24, ["10.244.0.0/24", "10.244.2.0/24"], "10.244.1.0/24"),
      ("10.244.0.0/16", 24, ["10.244.1.0/24", "10.244.0.0/24"], "10.244.2.0/24"),
      // Larger and smaller ones than those given here.
      ("10.244.0.0/16", 24, ["10.244.0.0/22"], "10.244.4.0/24"),
      ("10.244.0.0/16", 24, ["10.244.0.128/25"], "10.244.1.0/24"),
      ("10.244.0.0/16", 24, ["10.244.1.64/26", "10.244.0.0/24"], "10.244.2.0/24"),
      // Elsewhere, and of the other family.
      ("10.244.0.0/16", 24, ["10.0.0.0/16", "fd00::/64"], "10.244.0.0/24"),
      ("10.244.0.0/23", 24, ["10.244.0.0/24", "10.244.1.0/24"], nil),
      ("10.244.0.0/16", 24, ["10.0.0.0/8"], nil),
      ("10.244.0.0/24", 24, [], "10.244.0.0/24"),
      ("255.255.0.0/16", 17, ["255.255.0.0/17", "255.255.128.0/17"], nil),
      ("fd00:1::/48", 64, ["fd00:1::/64"], "fd00:1:0:1::/64"),
      ("::/0", 1, ["::/1", "8000::/1"], nil),
    ] as [(String, Int, [String], String?)])
  func first(cluster: String, length: Int, taken: [String], expected: String?) throws {
    let all = try #require(CIDR(pool: cluster))
    let allocator = try #require(PodCIDRAllocator(cluster: all, prefixLength: length))
    let found = allocator.first(besides: taken.compactMap { CIDR(pool: $0) })
    #expect(found?.description == expected)
  }

  @Test("isn't what services have")
  func services() throws {
    let all = try #require(CIDR(pool: "10.0.0.0/8"))
    let allocator = try #require(
      PodCIDRAllocator(cluster: all, prefixLength: 24, services: CIDR(pool: "10.0.0.0/16")))
    #expect(allocator.first(besides: [])?.description == "10.1.0.0/24")
  }

  @Test("is a deleted node's only if no other is free")
  func freed() throws {
    let all = try #require(CIDR(pool: "10.0.0.0/23"))
    let allocator = try #require(PodCIDRAllocator(cluster: all, prefixLength: 24))
    let blocks = ["10.0.0.0/24", "10.0.1.0/24"].compactMap { CIDR(pool: $0) }
    #expect(allocator.choose(besides: [], avoiding: [blocks[0]]) == blocks[1])
    #expect(allocator.choose(besides: [blocks[1]], avoiding: [blocks[0]]) == blocks[0])
  }

  @Test("must be in the cluster's")
  func lengths() throws {
    let cluster = try #require(CIDR(pool: "10.244.0.0/16"))
    #expect(PodCIDRAllocator(cluster: cluster, prefixLength: 15) == nil)
    #expect(PodCIDRAllocator(cluster: cluster, prefixLength: 31) == nil)
  }
}
