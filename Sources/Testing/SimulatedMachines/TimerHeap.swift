/// Events by their time, and then by the order of their insertion: a binary heap.
struct TimerHeap {
  private struct Timer {
    let time: Duration
    let number: Int
    let event: () -> Void
  }

  private var timers: [Timer] = []
  private var insertions: Int = 0

  var nextTime: Duration? { timers.first?.time }

  private func isBefore(_ a: Int, _ b: Int) -> Bool {
    (timers[a].time.attoseconds, timers[a].number) < (timers[b].time.attoseconds, timers[b].number)
  }

  mutating func insert(_ event: @escaping () -> Void, at time: Duration) {
    insertions += 1
    timers.append(Timer(time: time, number: insertions, event: event))
    var index: Int = timers.count - 1
    while index > 0, case let parent = (index - 1) / 2, isBefore(index, parent) {
      timers.swapAt(index, parent)
      index = parent
    }
  }

  mutating func removeNext() -> () -> Void {
    timers.swapAt(0, timers.count - 1)
    let next: Timer = timers.removeLast()
    var index: Int = 0
    while case var child = 2 * index + 1, child < timers.count {
      if child + 1 < timers.count, isBefore(child + 1, child) { child += 1 }
      guard isBefore(child, index) else { break }
      timers.swapAt(index, child)
      index = child
    }
    return next.event
  }
}
