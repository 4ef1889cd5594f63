import Foundation
import NIOCore
import PooledLoops
import Synchronization
import Testing

@Suite("A pool of event loops", .timeLimit(.minutes(1))) struct LoopPoolTests {
  /// Keeps a loop's thread awake. Its naps leave the CPU to other tests.
  private final class Hog: Sendable {
    let isOn = Atomic(true)

    func run(on loop: PooledLoop) {
      guard isOn.load(ordering: .relaxed) else { return }
      usleep(20_000)
      loop.execute { loop.scheduleTask(in: .microseconds(200)) { self.run(on: loop) } }
    }
  }

  private func threads(of pool: LoopPool) async throws -> Set<pthread_t> {
    var threads: Set<pthread_t> = []
    for loop in pool.loops { threads.insert(try await loop.submit { pthread_self() }.get()) }
    return threads
  }

  @Test func connectionsFromAQuietTimeSpreadOverThreadsAndComeBack() async throws {
    try await withPool { pool in
      var remotes: [Remote] = []
      defer { for remote in remotes { close(remote.socket) } }
      for loop in pool.loops { remotes.append(try await connect(Recorder(echoes: true), on: loop).1) }
      let late = pool.loops[1].scheduleTask(in: .milliseconds(150)) {}
      var round: UInt8 = 0
      func exchange(untilThreadsAre isRight: (Int) -> Bool) async throws {
        repeat {
          round &+= 1
          for remote in remotes { #expect(remote.send([round]) == 1) }
          for remote in remotes { try await until { remote.receive() == [round] } }
          // Without a pause, the rounds themselves are enough load for two threads in a sanitized build.
          try await Task.sleep(for: .milliseconds(10))
        } while !isRight(try await threads(of: pool).count)
      }
      try await exchange { $0 == 1 }
      let hog = Hog()
      pool.loops[0].execute { hog.run(on: pool.loops[0]) }
      try await exchange { $0 > 1 }
      hog.isOn.store(false, ordering: .relaxed)
      try await exchange { $0 == 1 }
      try await late.futureResult.get()
    }
  }

  @Test func onlyOneThreadIsInALoopAtATime() async throws {
    final class Counter: @unchecked Sendable {
      var count = 0
    }
    try await withPool { pool in
      let (loop, counter) = (pool.loops[2], Counter())
      let add: @Sendable () -> Void = {
        loop.preconditionInEventLoop()
        let before = counter.count
        if before % 500 == 0 { sched_yield() }
        counter.count = before + 1
      }
      DispatchQueue.concurrentPerform(iterations: 9_000) { number in
        if number % 3 == 0 { loop.executeOrRunNow(add) } else if !loop.runNow(add) { loop.execute(add) }
      }
      let count = try await loop.submit { counter.count }.get()
      #expect(count == 9_000 && !loop.inEventLoop)
    }
  }

  @Test func timersRunInOrderUnlessCancelledEvenBesideEndlessTasks() async throws {
    try await withPool { pool in
      let loop = pool.loops[0]
      let fired = Mutex<[Int]>([])
      @Sendable func again() { if fired.withLock(\.count) < 2 { loop.execute(again) } }
      let timers = try await loop.submit {
        let start = loop.now
        let timers = [3, 1, 2].map { number in
          loop.scheduleTask(deadline: start + .milliseconds(Int64(number))) { fired.withLock { $0.append(number) } }
        }
        timers[2].cancel()
        again()
        return timers
      }.get()
      try await timers[0].futureResult.get()
      #expect(fired.withLock { $0 } == [1, 3])
    }
  }
}
