import HostEnvironment
import NIOCore
import NIOPosix
import Testing

@testable import RequestHandlers

@Suite("Renewals of nodes' leases", .timeLimit(.minutes(1)))
struct HeartbeatTests {
  private let start = MonotonicTime.now

  /// The decisions for renewals that arrive at these times, in milliseconds. Windows close on time.
  private func decisions(at times: some Sequence<Int>) -> [HeartbeatWindow.Decision] {
    var window = HeartbeatWindow()
    var end: MonotonicTime?
    return times.map { time in
      let now = start + .milliseconds(time)
      if let due = end, due <= now {
        window.close()
        end = nil
      }
      let decision = window.arrive(at: now)
      if decision == .open { end = now + HeartbeatWindow.Limits.length }
      return decision
    }
  }

  @Test("don't wait in a small cluster")
  func few() { #expect(decisions(at: stride(from: 0, to: 10_000, by: 100)).allSatisfy { $0 == .pass }) }

  @Test("of 5,000 nodes go on 25 at a time")
  func many() {
    let all = decisions(at: stride(from: 0, through: 10_000, by: 2))
    #expect(all.count { $0 == .pass } == 1)
    #expect(all.count { $0 == .open } == 200)
  }

  @Test("of workers that wait for their answers lose one window in two seconds")
  func closedLoop() {
    let all = decisions(at: [0, 1, 2, 3, 4] + Array(52...2_001))
    #expect(all.prefix(5) == [.pass, .open, .join, .join, .join])
    #expect(all.dropFirst(5).dropLast().allSatisfy { $0 == .pass })
    #expect(all.last == .open)
  }

  @Test("are all handled, and those that waited on the store's event loop")
  func batch() async {
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let batcher = HeartbeatBatcher(storeLoop: loop)
    let places = await withTaskGroup(of: Bool.self) { group in
      for _ in 0..<200 { group.addTask { await batcher.handle { loop.inEventLoop } } }
      return await group.reduce(into: []) { $0.append($1) }
    }
    #expect(places.count == 200)
    #expect(places.contains(true))
  }
}
