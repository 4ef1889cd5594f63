import CThreadCache
import Foundation
import Glibc
import Primitives
import Testing

@Suite(.serialized) struct ThreadCacheTests {
  @Test func aFreedBlockServesTheNextRequestOfItsSize() {
    thread_cache_set_own_limit(1 << 20)
    defer { thread_cache_set_own_limit(0) }
    let first = malloc(16_500)
    free(first)
    let kept = thread_cache_own_bytes()
    let (larger, second) = (malloc(16_600), malloc(16_500))
    #expect(kept >= 16_500 && second == first && larger != first)
    free(larger)
    free(second)
  }

  @Test func blocksThatOneThreadFreesServeAnother() {
    let blocks = (0..<200).map { _ in UInt(bitPattern: malloc(4_200)) }
    let (freed, taken) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
    Thread.detachNewThread {
      thread_cache_set_own_limit(4 << 20)
      for block in blocks { free(UnsafeMutableRawPointer(bitPattern: block)) }
      freed.signal()
      taken.wait()
      thread_cache_set_own_limit(0)
      freed.signal()
    }
    freed.wait()
    thread_cache_set_own_limit(4 << 20)
    let block = malloc(4_200)
    let kept = thread_cache_own_bytes()
    free(block)
    thread_cache_set_own_limit(0)
    taken.signal()
    freed.wait()
    #expect(blocks.contains(UInt(bitPattern: block)) && kept >= 63 * 4_200)
  }

  @Test func blocksDoNotOverlapAndTheLimitHolds() {
    thread_cache_set_own_limit(64 << 10)
    defer { thread_cache_set_own_limit(0) }
    var random = RandomSource(seed: 1)
    var blocks = [UnsafeMutableRawBufferPointer?](repeating: nil, count: 100)
    var (damaged, most) = (0, 0)
    for _ in 0..<20_000 {
      let place = Int(random.below(100))
      if let old = blocks[place], old.first != UInt8(place) || old.last != UInt8(place) { damaged += 1 }
      free(blocks[place]?.baseAddress)
      let size = 1 + Int(random.below(1 << random.below(18)))
      blocks[place] = .init(start: memset(malloc(size), Int32(place), size), count: size)
      most = max(most, thread_cache_own_bytes())
    }
    for block in blocks { free(block?.baseAddress) }
    #expect(damaged == 0 && (32 << 10...64 << 10).contains(most))
  }
}
