import HostEnvironment
import KubeAPI
import Testing

@testable import KubeClient

@Suite("The correlation of events")
struct EventCorrelatorTests {
  private func subject(_ message: String, uid: String = "1") -> EventCorrelator.Subject {
    EventCorrelator.Subject(
      component: "test", uid: uid, field: "", kind: "Normal", reason: "Created", message: message)
  }

  /// Judges as the recorder does, which notes what it has written.
  private func tell(
    _ subject: EventCorrelator.Subject, to correlator: inout EventCorrelator,
    at now: MonotonicTime
  ) -> EventCorrelator.Outcome {
    let (outcome, told) = correlator.judge(subject, now: now)
    switch outcome {
    case .create: correlator.note(told, name: "event-\(told.message)", count: 1)
    case .raise(let name, let count, _): correlator.note(told, name: name, count: count)
    case .drop: break
    }
    return outcome
  }

  @Test("The same thing said again raises the count")
  func repetition() {
    var correlator = EventCorrelator()
    let now = MonotonicTime.now
    #expect(tell(subject("a"), to: &correlator, at: now) == .create(message: "a"))
    #expect(
      tell(subject("a"), to: &correlator, at: now)
        == .raise(name: "event-a", count: 2, message: "a"))
    #expect(tell(subject("b"), to: &correlator, at: now) == .create(message: "b"))
    #expect(tell(subject("a", uid: "2"), to: &correlator, at: now) == .create(message: "a"))
  }

  @Test("From the tenth message on, similar events are told as one")
  func aggregation() {
    var correlator = EventCorrelator()
    let now = MonotonicTime.now
    for number in 1...9 {
      #expect(
        tell(subject("pod \(number)"), to: &correlator, at: now)
          == .create(message: "pod \(number)"))
    }
    #expect(
      tell(subject("pod 10"), to: &correlator, at: now)
        == .create(message: "(combined from similar events): pod 10"))
    #expect(
      tell(subject("pod 11"), to: &correlator, at: now)
        == .raise(name: "event-", count: 2, message: "(combined from similar events): pod 11"))
    let later = now + EventCorrelator.Limits.similarInterval + .seconds(1)
    #expect(
      tell(subject("pod 12"), to: &correlator, at: later) == .create(message: "pod 12"),
      "they had stopped coming")
  }

  @Test("One source writes 25 events about one object, and another one every five minutes")
  func spam() {
    var correlator = EventCorrelator()
    let now = MonotonicTime.now
    let written = (1...100).count { number in
      tell(subject("\(number)"), to: &correlator, at: now) != .drop
    }
    #expect(written == 25)
    #expect(tell(subject("x", uid: "other"), to: &correlator, at: now) == .create(message: "x"))
    #expect(tell(subject("y"), to: &correlator, at: now + .seconds(299)) == .drop)
    #expect(tell(subject("y"), to: &correlator, at: now + .seconds(301)) != .drop)
    #expect(tell(subject("y"), to: &correlator, at: now + .seconds(302)) == .drop)
  }

  @Test("The order of names is that of time, and no name comes twice")
  func names() {
    var correlator = EventCorrelator()
    let moment = Timestamp(secondsSinceEpoch: 1_700_000_000, nanoseconds: 15)
    #expect(correlator.name(of: "web", at: moment) == "web.17979cfe362a000f")
    #expect(correlator.name(of: "web", at: moment) == "web.17979cfe362a0010")
    #expect(correlator.name(of: "web", at: moment.adding(.seconds(1))) == "web.17979cfe71c4ca0f")
  }

  @Test func `objects that have become quiet are forgotten`() {
    var (correlator, now) = (EventCorrelator(), MonotonicTime.now)
    for minute in 0..<500 {
      now = now + .seconds(60)
      let subject = EventCorrelator.Subject(
        component: "c", uid: "\(minute)", field: "", kind: "", reason: "", message: "m")
      #expect(correlator.judge(subject, now: now).outcome == .create(message: "m"))
      correlator.note(subject, name: "event", count: 1)
    }
    // Events of an hour, messages of ten minutes and buckets of five.
    #expect((75...80).contains(correlator.rememberedCount))
  }

  @Test func `a flood of Normal events drops no Warning, and shows in the next count`() {
    var (correlator, warning) = (EventCorrelator(), subject("b"))
    let now = MonotonicTime.now
    warning.kind = "Warning"
    for _ in 1...40 { _ = tell(subject("a"), to: &correlator, at: now) }
    #expect(tell(warning, to: &correlator, at: now) == .create(message: "b"))
    let later = tell(subject("a"), to: &correlator, at: now + .seconds(301))
    #expect(later == .raise(name: "event-a", count: 41, message: "a"))
  }
}
