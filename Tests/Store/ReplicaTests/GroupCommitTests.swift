import Primitives
import Testing

@testable import Replica

/// When a leader lets writes wait for each other, and when a member must be woken.
@Suite struct GroupCommitTests {
  /// A leader whose syncs take 500 µs, in steps of 50 µs. A command is answered when its sync ends.
  private struct Leader {
    var groupCommit = GroupCommit(longestInterval: .milliseconds(6))
    var wait = BatchWait(nanoseconds: 6_000_000)
    var groups: [Int] = []
    /// Steps in which commands waited although the log was free.
    var heldSteps = 0

    /// - Parameter arrivals: how many commands arrive in a step, given how many were answered in it.
    mutating func run(steps: Int, arrivals: (_ step: Int, _ answered: Int) -> Int) {
      var (waiting, syncEnd, committed) = (0, Int?.none, LogIndex.zero)
      for step in 0..<steps {
        let now = Instant(nanoseconds: 1_000_000_000 + UInt64(step) * 50_000)
        var answered = 0
        if step == syncEnd {
          (syncEnd, committed, answered) = (nil, committed.next, groups[groups.count - 1])
          groupCommit.synced(nanoseconds: 500_000)
        }
        let count = arrivals(step, answered)
        groupCommit.arrived(commands: count, answerable: committed)
        waiting += count
        guard syncEnd == nil, waiting > 0 else { continue }
        guard groupCommit.deadline(forCommands: waiting, bytes: waiting * 300, within: wait, at: now) == nil else {
          heldSteps += 1
          continue
        }
        groupCommit.proposed(commands: waiting, bytes: waiting * 300, through: committed.next, at: now)
        groups.append(waiting)
        (waiting, syncEnd) = (0, step + 10)
      }
    }
  }

  @Test func aLoneClientNeverWaitsNotEvenBesideOccasionalWrites() {
    var leader = Leader()
    leader.run(steps: 40_000) { step, answered in step == 0 ? 1 : min(answered, 1) + (step % 203 == 0 ? 1 : 0) }
    #expect(leader.groups.count == 4000 && leader.heldSteps == 0)
  }

  @Test func clientsThatWaitForAnswersShareOneSyncAndWaitOnlyForEachOther() {
    var leader = Leader()
    // Clients that got a reply send their next command, one client per step.
    var returning = 10
    leader.run(steps: 10_000) { _, answered in
      returning += answered
      defer { returning = max(0, returning - 1) }
      return min(returning, 1)
    }
    #expect(leader.groups.suffix(100).allSatisfy { $0 == 10 })
    #expect(leader.groups.count > 10_000 / 20)
  }

  @Test func groupsFollowTheArrivalRate() {
    var leader = Leader()
    // In bursts: 2,000 a second, and for the other leader 200.
    leader.run(steps: 20_000) { step, _ in step < 19_000 && step % 40 < 4 ? 1 : 0 }
    #expect(leader.groups.dropLast().suffix(50).allSatisfy { $0 >= 8 })
    var slow = Leader()
    slow.run(steps: 20_000) { step, _ in step % 200 < 2 ? 1 : 0 }
    #expect(slow.heldSteps == 0)
  }

  @Test(arguments: [1, 4, 10, 40]) func nobodyWaitsWhileTheProcessorHasTime(gap: Int) {
    var leader = Leader(wait: .zero)
    leader.run(steps: 30_000) { step, _ in step % gap == 0 ? 2 : 0 }
    #expect(leader.heldSteps == 0 && leader.groups.count >= 30_000 / max(gap, 10))
  }

  @Test func aSteadyStreamFormsGroupsOfHalfAnInterval() {
    var leader = Leader()
    // 20,000 a second, which are 100 in the interval of ten syncs.
    leader.run(steps: 15_000) { _, _ in 1 }
    #expect(leader.groups.suffix(20).allSatisfy { (45...55).contains($0) })
  }

  @Test(arguments: [32, 100, 400]) func manyClientsThatWaitForAnswersKeepTheLogBusy(clients: Int) {
    var leader = Leader()
    // The clients take as long for all their answers as two syncs do.
    var returning = clients
    let perStep = (clients + 19) / 20
    leader.run(steps: 40_000) { _, answered in
      returning += answered
      defer { returning = max(0, returning - perStep) }
      return min(returning, perStep)
    }
    #expect(leader.groups.reduce(0, +) > 40_000 * clients / 20 * 9 / 10)
  }

  @Test func aHeldWriteIsProposedAtTheDeadline() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let sink = RecordingSink()
    cluster.saturate(leader)
    cluster.stallDisk(of: leader)
    for _ in 0..<5 { cluster.put(at: (leader + 1) % 3, answering: sink) }
    cluster.wait(.milliseconds(4))
    cluster.resumeDisk(of: leader)
    #expect(sink.replies.count == 5)

    cluster.put(at: leader, answering: sink)
    #expect(sink.replies.count == 5)
    let wait = cluster.cores[leader].nextDeadline.nanoseconds(since: cluster.cores[leader].now)
    #expect((1...6_000_000).contains(wait))
    cluster.wait(.nanoseconds(wait))
    #expect(sink.replies.count == 6)
    // The last write was alone in its batch, so the next write doesn't wait.
    cluster.put(at: leader, answering: sink)
    #expect(sink.replies.count == 7)
  }

  @Test func aFollowerSleepsThroughTicksOnlyWhileItHearsItsLeader() throws {
    let cluster = try CoreCluster(members: 3)
    cluster.tick(30)
    let leader = try #require(cluster.leader)
    let follower = (leader + 1) % 3
    func sleep(of member: Int) -> UInt64 {
      cluster.cores[member].nextDeadline.nanoseconds(since: cluster.cores[member].now) / 1_000_000
    }
    #expect(sleep(of: leader) == 100 && sleep(of: follower) == 500)
    // No tick is lost by the sleep, so an election comes as early as without it.
    cluster.isolated = [leader]
    let nextTick = cluster.cores[follower].nextTick
    cluster.wait(.milliseconds(550))
    #expect(cluster.cores[follower].nextTick == nextTick.advanced(by: .milliseconds(500)))
    #expect(sleep(of: follower) == 50)
  }
}
