import KubeAPI
import Synchronization
import Testing

@testable import Containers
@testable import KubeClient
@testable import NodeAgent

@Suite("A pod's tokens") struct TokenTests {
  /// The machine's clocks, one of which people set.
  private final class Clocks: Sendable {
    private let moment = Mutex(ClockReading(time: Timestamp(secondsSinceEpoch: 1_000_000), instant: .now))

    var now: ClockReading { moment.withLock { $0 } }
    func pass(seconds: Int) { moment.withLock { $0 = $0.adding(.seconds(seconds)) } }
    func set(by seconds: Int) { moment.withLock { $0.time = $0.time.adding(.seconds(seconds)) } }
  }

  @Test func `are renewed in time though the node's clock is set`() async throws {
    let clocks = Clocks()
    let cache = TokenCache { clocks.now }
    var made = 0
    func token() async throws -> String? {
      try await cache.token(nil, 3_600) {
        made += 1
        return ("\(made)", .seconds(2_880))
      }
    }
    #expect(try await token() == "1")
    clocks.set(by: -20)
    clocks.pass(seconds: 2_000)
    #expect(cache.timeToRenewal == .seconds(880))
    #expect(try await token() == "1")
    clocks.pass(seconds: 880)
    #expect(try await token() == "2")
    // Where the API server's clock was set forward too, the token is over.
    clocks.set(by: 3_600)
    #expect(try await token() == "3")
    // Where it was set back, the token is not valid yet.
    clocks.set(by: -7_200)
    #expect(cache.timeToRenewal == .zero)
    #expect(try await token() == "4")
  }

  @Test func `serve while they are valid, if the renewal fails`() async throws {
    let clocks: Clocks = Clocks()
    let cache: TokenCache = TokenCache { clocks.now }
    func refused() async throws -> String? { try await cache.token(nil, 600) { throw PreparationError("refused") } }
    await #expect(throws: PreparationError.self) { try await refused() }
    _ = try await cache.token(nil, 600) { ("old", .seconds(480)) }
    clocks.pass(seconds: 599)
    #expect(try await refused() == "old")
    #expect(cache.timeToRenewal == .seconds(-119))
    clocks.pass(seconds: 1)
    await #expect(throws: PreparationError.self) { try await refused() }
  }

  @Test(arguments: [(-7_200, 60), (-50, 2_880), (0, 2_880), (1_000, 2_080)])
  func `live no longer than the API server says`(nodeIsAhead seconds: Int64, renewal: Int64) {
    let answer: Value = [
      "spec": ["expirationSeconds": 3_600],
      "status": ["expirationTimestamp": Value(Timestamp(secondsSinceEpoch: 1_003_600))],
    ]
    let now = Timestamp(secondsSinceEpoch: 1_000_000 + seconds)
    #expect(KubePodAPI.timeToRenewal(of: answer, now: now) == .seconds(renewal))
  }
}
