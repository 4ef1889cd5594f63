import Primitives
import Replica
import Testing

@testable import EtcdServer

extension BatchWait {
  static let saturated = BatchWait(nanoseconds: 6_000_000)
}

/// When linearizable reads are asked for: few at once, many together, and nobody for the sake of waiting.
@Suite struct ReadPaceTests {
  private static func at(_ microseconds: Int) -> Instant {
    Instant(nanoseconds: UInt64(1_000_000_000 + microseconds * 1_000))
  }

  @Test("A few reads are asked for as soon as the last ones are answered")
  func few() {
    var pace = ReadPace()
    #expect(pace.decide(for: 1, within: .saturated, at: Self.at(0)) == .ask)
    pace.asked(for: 1, at: Self.at(0))
    #expect(pace.decide(for: 5, within: .saturated, at: Self.at(100)) == .awaitAnswer)
    pace.answered(askedAt: Self.at(0), at: Self.at(200))
    #expect(pace.decide(for: 5, within: .saturated, at: Self.at(200)) == .ask)
  }

  @Test("Reads don't wait for an answer that doesn't come")
  func lostAnswer() {
    var pace = ReadPace()
    pace.asked(for: 1, at: Self.at(0))
    #expect(pace.decide(for: 1, within: .saturated, at: Self.at(9_999)) == .awaitAnswer)
    #expect(pace.decide(for: 1, within: .saturated, at: Self.at(10_000)) == .ask)
  }

  @Test("Questions overlap between distant members, but not after one slow answer", arguments: [1, 20])
  func distance(slowAnswers: Int) {
    var pace = ReadPace()
    for _ in 0..<slowAnswers { pace.answered(askedAt: Self.at(-10_000), at: Self.at(0)) }
    pace.asked(for: 1, at: Self.at(0))
    let early = pace.decide(for: 1, within: .saturated, at: Self.at(100))
    #expect(early == (slowAnswers > 1 ? .wait(until: Self.at(1_250)) : .awaitAnswer))
    #expect(pace.decide(for: 1, within: .saturated, at: Self.at(1_250)) == (slowAnswers > 1 ? .ask : .awaitAnswer))
  }

  @Test("Behind many reads the next question waits until the last one is a millisecond old")
  func many() {
    var pace = ReadPace()
    pace.asked(for: 100, at: Self.at(0))
    #expect(pace.decide(for: 80, within: .saturated, at: Self.at(300)) == .awaitAnswer)
    pace.answered(askedAt: Self.at(0), at: Self.at(400))
    #expect(pace.decide(for: 90, within: .saturated, at: Self.at(400)) == .wait(until: Self.at(1_000)))
    #expect(pace.decide(for: 120, within: .saturated, at: Self.at(1_000)) == .ask)
  }

  @Test("No read waits longer than the member allows, behind many reads or beside slow clients")
  func spareTime() {
    var pace = ReadPace()
    for read in 1...640 { pace.noteTurnaround(from: Self.at(-100_000), to: Self.at(read - 640), within: .saturated) }
    pace.asked(for: 300, at: Self.at(0))
    pace.answered(askedAt: Self.at(0), at: Self.at(200))
    #expect(pace.decide(for: 1, within: .zero, at: Self.at(200)) == .ask)
    let short = BatchWait(nanoseconds: 500_000)
    #expect(pace.decide(for: 1, within: short, at: Self.at(200)) == .wait(until: Self.at(500)))
    #expect(pace.decide(for: 1, within: .saturated, at: Self.at(200)) == .wait(until: Self.at(6_000)))
  }

  @Test("Behind hundreds it waits longer, but only as long as they come back")
  func hundreds() {
    var pace = ReadPace()
    pace.asked(for: 250, at: Self.at(0))
    pace.answered(askedAt: Self.at(0), at: Self.at(400))
    #expect(pace.decide(for: 200, within: .saturated, at: Self.at(1_000)) == .wait(until: Self.at(2_500)))
    #expect(pace.decide(for: 240, within: .saturated, at: Self.at(1_200)) == .ask)
    pace.asked(for: 5_000, at: Self.at(2_000))
    pace.answered(askedAt: Self.at(2_000), at: Self.at(2_400))
    #expect(pace.decide(for: 1_000, within: .saturated, at: Self.at(3_000)) == .wait(until: Self.at(5_000)))
  }

  @Test(
    "Clients that wait for their answers get as many as if each question followed the last one",
    arguments: [4, 8, 12, 31, 64, 300])
  func closedLoop(clients: Int) {
    let paced = Self.reads(ofClients: clients, isPaced: true)
    let unpaced = Self.reads(ofClients: clients, isPaced: false)
    #expect(paced * 20 >= unpaced * 19, "\(paced) reads instead of \(unpaced)")
  }

  /// How many reads are answered in 30 ms to clients that ask again some 50 us after each answer, where a question takes 200.
  private static func reads(ofClients clients: Int, isPaced: Bool) -> Int {
    var random = RandomSource(seed: 7)
    var pace = ReadPace()
    var arrivals = (0..<clients).map { _ in Int.random(in: 0..<100, using: &random) }
    var waiting = 0
    var question: (count: Int, answeredAt: Int)?
    var answered = 0
    for now in 0..<30_000 {
      if let asked = question, asked.answeredAt <= now {
        question = nil
        pace.answered(askedAt: at(asked.answeredAt - 200), at: at(now))
        answered += asked.count
        arrivals += (0..<asked.count).map { _ in now + Int.random(in: 25..<75, using: &random) }
      }
      waiting += arrivals.count { $0 <= now }
      arrivals.removeAll { $0 <= now }
      if waiting > 0, isPaced ? pace.decide(for: waiting, within: .saturated, at: at(now)) == .ask : question == nil {
        pace.asked(for: waiting, at: at(now))
        question = (waiting, now + 200)
        waiting = 0
      }
    }
    return answered
  }
}
