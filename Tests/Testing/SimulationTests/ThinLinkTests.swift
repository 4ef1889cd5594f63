import Primitives
import Replica
import Testing

@testable import Simulator

@Suite struct ThinLinkTests {
  @Test("Messages wait for each other, and are dropped when the queue is full")
  func queue() {
    var link = ThinLink(member: 0, bytesPerSecond: 1_000)
    let now = Instant(nanoseconds: 5)
    let twoSeconds = PeerMessage.forward(payload: [UInt8](repeating: 0, count: 1_999))
    #expect((0..<3).map { _ in link.carry(twoSeconds, at: now) } == [2_000_000_000, 4_000_000_000, nil])
  }

  @Test func aClusterWithAThinLinkSurvives() throws {
    var options = SimulationOptions()
    options.faultyTime = .seconds(8)
    var world = SimulatedWorld(seed: 7, options: options)
    #expect(world.thinLink != nil)
    #expect(try world.run().operations > 50)
  }
}
