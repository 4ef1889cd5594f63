import Primitives
import Testing

@testable import MVCC

@Suite struct LargeRestoreTests {
  @Test func `scattered keys beyond the size that looks ahead are restored, however the stream is cut`() throws {
    let (store, count) = (Store(), Limits.leastElementsForLookahead + 20_000)
    let commands = (0..<count).flatMap { ViewTests.put($0 * 7_919 % count, $0) }
    _ = store.apply(batch(commands, count: UInt32(count)), at: LogIndex(1), term: Term(1), wantsResults: false)
    let stream = Array(snapshot(store.publish()).joined())
    let restored = try restore(stride(from: 0, to: stream.count, by: 1_001).map { Array(stream[$0...].prefix(1_001)) })
    #expect(restored.root.live.count == count)
    #expect(snapshot(restored.publish()).joined().elementsEqual(stream))
  }
}
