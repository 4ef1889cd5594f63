import Synchronization
import Testing

@testable import Replica

@Suite struct PublishedValueTests {
  private final class Token: Sendable {}

  @Test func aReplacedValueLivesUntilItsReaderIsDone() {
    let published = PublishedValue(Token())
    weak let first = published.read { copy $0 }
    published.read { _ in
      published.publish(Token())
      #expect(!published.reclaim() && first != nil)
    }
    #expect(published.reclaim() && first == nil)
  }

  @Test func readersSeeWholeValuesInOrder() {
    let (published, last) = (PublishedValue([0, 0]), 20_000)
    let faults = Atomic(0)
    let readers = (0..<3).map { _ in
      Thread(named: "reader") {
        var seen = 0
        while seen < last {
          let value = published.read { copy $0 }
          if value[0] != value[1] || value[0] < seen { faults.add(1, ordering: .relaxed) }
          seen = value[0]
        }
      }
    }
    for number in 1...last { published.publish([number, number]) }
    for reader in readers { reader.join() }
    let count = faults.load(ordering: .relaxed)
    #expect(count == 0)
  }
}
