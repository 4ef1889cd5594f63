import Synchronization
import Testing

@testable import Controllers

@Suite struct GradualStartTests {
  @Test("three informers start at a time, and one that hangs holds up no other", .timeLimit(.minutes(60)))
  func window() async {
    let counts = Mutex((waiting: 0, most: 0, started: 0))
    await withTaskGroup(of: Void.self) { group in
      await group.startGradually(Array(0..<30)) { number, answered in
        counts.withLock { $0 = ($0.waiting + 1, max($0.most, $0.waiting + 1), $0.started + 1) }
        if number == 0 { return }
        try? await Task.sleep(for: .milliseconds(2))
        counts.withLock { $0.waiting -= 1 }
        answered()
        answered()
      }
    }
    let (_, most, started) = counts.withLock { $0 }
    #expect(most <= 3 && started == 30)
  }
}
