import CStateHeap
import Foundation
import Glibc
import Primitives
import Testing

@Suite(.serialized) struct StateHeapTests {
  @Test func blocksKeepTheirBytesAmongThreadsAndReleases() {
    DispatchQueue.concurrentPerform(iterations: 2) { thread in
      var random = RandomSource(seed: UInt64(thread))
      var blocks = [(start: UnsafeMutableRawPointer, size: Int)?](repeating: nil, count: 120)
      for step in 0..<20_000 {
        let place = Int(random.below(120))
        let fill = UInt8(1 + 2 * place + thread)
        if let (start, size) = blocks[place] {
          precondition(start.load(as: UInt8.self) == fill && memcmp(start, start + 1, size - 1) == 0, "step \(step)")
          state_heap_free(start)
        }
        let size = 1 + Int(random.below(1 << random.below(step % 50 == 0 ? 25 : 17)))
        let start = state_heap_allocate(size)
        precondition(Int(bitPattern: start) % 16 == 0)
        blocks[place] = (memset(start, Int32(fill), size), size)
        if step % 500 == 0 { state_heap_release() }
      }
      for case (let start, _)? in blocks { state_heap_free(start) }
    }
    #expect(state_heap_mapped_bytes() == 64 << 20)
  }

  @Test func freedBlocksMergeForOtherSizes() {
    var random = RandomSource(seed: 1)
    for size in [1_000, 4_150, 70_000, 3 << 20, 2_000] {
      let blocks = (0..<(60 << 20) / size).map { _ in (random.below(1 << 30), state_heap_allocate(size)) }
      for (_, block) in blocks.sorted(by: { $0.0 < $1.0 }) { state_heap_free(block) }
    }
    #expect(state_heap_mapped_bytes() == 64 << 20)
  }

  @Test(arguments: [1, 300, 4_150, 70_000]) func aHoleServesTheNextBlockOfItsSize(size: Int) {
    var blocks = (0..<3).map { _ in state_heap_allocate(size) }
    let hole = blocks[1]
    state_heap_free(hole)
    blocks[1] = state_heap_allocate(size)
    #expect(blocks[1] == hole)
    blocks.forEach(state_heap_free)
  }

  @Test func aReleaseReturnsFreePages() {
    let block: UnsafeMutableRawPointer = memset(state_heap_allocate(1 << 20), 1, 1 << 20)
    let page = UnsafeMutableRawPointer(bitPattern: Int(bitPattern: block + (1 << 19)) & ~0xFFFF)
    var (before, after): (UInt8, UInt8) = (0, 1)
    state_heap_free(block)
    mincore(page, 1, &before)
    state_heap_release()
    mincore(page, 1, &after)
    #expect(before & 1 == 1 && after & 1 == 0)
  }
}
