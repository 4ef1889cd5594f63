import Testing

@testable import RequestHandlers

@Suite("Large request bodies", .timeLimit(.minutes(1)))
struct BodyLimiterTests {
  private let limiter = BodyLimiter(.init(smallBytes: 10, heldBytes: 250, decodedBytes: 100))

  @Test("are refused beyond their sum, while small ones pass")
  func holding() {
    #expect([100, 100, 100, 10].map(limiter.hold) == [true, true, false, true])
    limiter.release(100)
    #expect(limiter.hold(150))
  }

  @Test("wait for room to be decoded, until they are cancelled")
  func decoding() async {
    #expect(await limiter.beginDecoding(100))
    #expect(await limiter.beginDecoding(10))
    let (late, next) = (Task { await limiter.beginDecoding(100) }, Task { await limiter.beginDecoding(100) })
    late.cancel()
    #expect(await !late.value)
    limiter.endDecoding(100)
    #expect(await next.value)
  }

  @Test("wait for the webhooks of no other resource, until all those lanes together are full")
  func lanes() async {
    let limiter: BodyLimiter = BodyLimiter(.init(smallBytes: 10, decodedBytes: 100, webhookBytes: 200))
    #expect(await limiter.beginDecoding(100, lane: "configmaps"))
    let sameLane: Task<Bool, Never> = Task { await limiter.beginDecoding(100, lane: "configmaps") }
    #expect(await limiter.beginDecoding(100, lane: "pods"))
    let thirdLane: Task<Bool, Never> = Task { await limiter.beginDecoding(100, lane: "secrets") }
    #expect(await limiter.beginDecoding(100))
    thirdLane.cancel()
    #expect(await !thirdLane.value)
    limiter.endDecoding(100, lane: "configmaps")
    #expect(await sameLane.value)
  }
}
