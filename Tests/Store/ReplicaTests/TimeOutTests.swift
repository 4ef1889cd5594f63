import MVCC
import Primitives
import Raft
import Testing

@testable import Replica

/// No client waits for ever, and none is refused before its time.
@Suite struct TimeOutTests {
  @Test("Each write has its own time, whatever it waits with")
  func writes() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.isolated = [0, 1, 2]
    let (first, second) = (RecordingSink(), RecordingSink())
    cluster.put(at: 0, answering: first)
    cluster.tick(40)
    cluster.put(at: 0, answering: second)
    cluster.tick(35)
    #expect(first.replies.count == 1 && second.replies.isEmpty)
    cluster.tick(40)
    guard second.replies.count == 1, case .failed(.noLeader) = second.replies[0].outcome else {
      Issue.record("\(second.replies)")
      return
    }
  }

  @Test("A read is given up wherever it stands", arguments: 0...2)
  func reads(steps: Int) {
    let sink = RecordingSink()
    var reads = ReadQueue()
    let now = Instant(nanoseconds: 1_000_000_000)
    _ = reads.append(.init(token: 1, sink: sink, deadline: now))
    let context = steps > 0 ? reads.startRound(now: now, heartbeat: .milliseconds(100)) : nil
    // The entry that it must see doesn't come.
    if steps > 1, let context { reads.confirmed(context: context, index: LogIndex(9), now: now) }
    var effects = Effects()
    var counters = ReplicaStatus.Counters()
    reads.giveUpExpired(now: now, into: &effects, counters: &counters)
    #expect(effects.deliveries.count == 1 && counters.readsFailed == 1 && reads.count == 0)
  }
}
