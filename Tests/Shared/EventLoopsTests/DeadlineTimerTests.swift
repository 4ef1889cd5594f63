import EventLoops
import NIOCore
import NIOEmbedded
import Testing

@Suite("A deadline timer")
struct DeadlineTimerTests {
  @Test("fires at its last deadline, be that later or earlier", arguments: [(10, 30), (30, 10)] as [(Int64, Int64)])
  func moved(first: Int64, last: Int64) {
    let loop = EmbeddedEventLoop()
    let timer = DeadlineTimer(on: loop)
    var fired: [String] = []
    timer.set(in: .seconds(first)) { fired.append("first") }
    timer.set(in: .seconds(last)) { fired.append("last") }
    loop.advanceTime(by: .seconds(last - 1))
    #expect(fired.isEmpty)
    loop.advanceTime(by: .seconds(1))
    #expect(fired == ["last"])
    loop.advanceTime(by: .seconds(100))
    #expect(fired == ["last"])
  }

  @Test("doesn't fire once it is cleared, and can be set again")
  func cleared() {
    let loop = EmbeddedEventLoop()
    let timer = DeadlineTimer(on: loop)
    var count = 0
    timer.set(in: .seconds(1)) { count += 1 }
    timer.clear()
    loop.advanceTime(by: .seconds(5))
    #expect(count == 0)
    timer.set(in: .seconds(1)) { count += 1 }
    loop.advanceTime(by: .seconds(1))
    #expect(count == 1)
  }
}
