/// Decides whether the processor is a member's bottleneck. Only then may requests wait for each other (`BatchWait`).
///
/// # The problem
/// The member's own CPU time doesn't show a bottleneck: a thread that runs a quarter of the time may have idle cores
/// beside it, or may compete with clients, neighbours or a CPU quota. Nor does the machine's idle time: a neighbour at a
/// low priority can use all of it without delaying the member.
///
/// # The design
/// The kernel counts how long each thread has run, and how long it has waited for a core. A thread is *busy* during
/// both. The member is saturated while one of the threads that carry requests
///
/// - is nearly always busy, or
/// - is often busy and waits long for a core each time that it wakes up, while the member's cores are seldom idle.
///
/// Batching eases all three figures, so saturation ends at laxer bounds than it begins at. It begins and ends only after
/// two samples in a row, so that a burst of handshakes or a pause of the machine changes nothing.
///
/// # An example
/// Three members and their clients share two cores. One sequential client and 1,000 other puts a second keep the
/// leader's event loop busy two thirds of the time, but the cores are a fifth idle: no saturation. A thousand
/// sequential clients keep it no busier, but leave no core idle: the member is saturated.
struct Saturation {
  /// A thread's counters, from `/proc/PID/task/TID/schedstat`, or their growth during a sample.
  struct ThreadTimes: Equatable {
    var runningNanoseconds: UInt64 = 0
    var waitingNanoseconds: UInt64 = 0
    /// How often the thread was given a core.
    var timeSlices: UInt64 = 0

    func since(_ earlier: ThreadTimes) -> ThreadTimes {
      ThreadTimes(
        runningNanoseconds: runningNanoseconds - min(earlier.runningNanoseconds, runningNanoseconds),
        waitingNanoseconds: waitingNanoseconds - min(earlier.waitingNanoseconds, waitingNanoseconds),
        timeSlices: timeSlices - min(earlier.timeSlices, timeSlices))
    }
  }

  struct Bounds {
    static let beginning: Bounds = Bounds(
      alwaysBusyPercent: 90, oftenBusyPercent: 35, longWaitNanoseconds: 100_000, seldomIdlePercent: 5)
    static let ending: Bounds = Bounds(
      alwaysBusyPercent: 70, oftenBusyPercent: 20, longWaitNanoseconds: 50_000, seldomIdlePercent: 30)

    let alwaysBusyPercent: UInt64
    let oftenBusyPercent: UInt64
    let longWaitNanoseconds: UInt64
    let seldomIdlePercent: UInt64

    func areReached(by thread: ThreadTimes, idlePercent: UInt64, inNanoseconds elapsed: UInt64) -> Bool {
      let busyPercent: UInt64 = (thread.runningNanoseconds + thread.waitingNanoseconds) * 100 / max(elapsed, 1)
      let waitsLong: Bool = thread.waitingNanoseconds / max(thread.timeSlices, 1) >= longWaitNanoseconds
      return busyPercent >= (waitsLong && idlePercent <= seldomIdlePercent ? oftenBusyPercent : alwaysBusyPercent)
    }
  }

  private(set) var isSaturated: Bool = false
  /// Whether the last sample reached the bounds that applied to it.
  private var wasReached: Bool = false

  /// Whether the verdict on a sample depends on the cores' idle share, which is costly to read.
  func needsIdlePercent(_ threads: [ThreadTimes], inNanoseconds elapsed: UInt64) -> Bool {
    let bounds: Bounds = isSaturated ? .ending : .beginning
    return threads.contains { bounds.areReached(by: $0, idlePercent: 0, inNanoseconds: elapsed) }
      && !threads.contains { bounds.areReached(by: $0, idlePercent: 100, inNanoseconds: elapsed) }
  }

  /// Takes what each thread has done since the last sample.
  ///
  /// - Parameter idlePercent: the share of that time in which the member could have had a core.
  mutating func sampled(_ threads: [ThreadTimes], idlePercent: UInt64, inNanoseconds elapsed: UInt64) {
    let bounds: Bounds = isSaturated ? .ending : .beginning
    let isReached: Bool = threads.contains {
      bounds.areReached(by: $0, idlePercent: idlePercent, inNanoseconds: elapsed)
    }
    if isReached == wasReached { isSaturated = isReached }
    wasReached = isReached
  }
}

extension Saturation.ThreadTimes {
  /// Nil unless the line begins with three numbers.
  init?(schedstat line: String) {
    let numbers: [UInt64] = line.split(separator: " ").prefix(3).compactMap { UInt64($0) }
    guard numbers.count == 3 else { return nil }
    self.init(runningNanoseconds: numbers[0], waitingNanoseconds: numbers[1], timeSlices: numbers[2])
  }
}
