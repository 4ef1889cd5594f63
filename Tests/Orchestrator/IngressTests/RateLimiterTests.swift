import IngressRules
import KubeAPI
import Primitives
import Testing

@testable import Ingress

@Suite struct RateLimiterTests {
  private let limiter: RateLimiter = RateLimiter(capacity: 2)

  private func limits(_ values: [String: String]) throws -> RateLimits {
    var object: Value = [:]
    for (key, value) in values {
      object["metadata"]["annotations"]["nginx.ingress.kubernetes.io/" + key] = Value(value)
    }
    return try #require(NginxAnnotations(IngressView(object)).rateLimits)
  }

  private func admit(_ limits: RateLimits, from number: Int = 1, after seconds: Int = 0) -> RateLimiter.Permit? {
    let client: RateLimiter.Client = RateLimiter.Client(ingress: "shop/web", address: IPAddress("192.0.2.\(number)"))
    return limiter.admit(client, under: limits, at: .seconds(seconds))
  }

  @Test func `a client gets its burst, and then its rate`() throws {
    let rate: RateLimits = try limits(["limit-rps": "2"])
    func admitted(from number: Int = 1, after seconds: Int) -> Int {
      (0..<50).compactMap { _ in admit(rate, from: number, after: seconds) }.count
    }
    #expect(admitted(after: 0) == 11)
    #expect(admitted(from: 2, after: 0) == 11)
    #expect(admitted(after: 1) == 2)
    #expect(admitted(after: 60) == 11)
  }

  @Test func `a request that has ended makes room for the next`() throws {
    let one: RateLimits = try limits(["limit-connections": "1"])
    func admitsSecond() -> Bool { withExtendedLifetime(admit(one)) { admit(one) != nil } }
    let admitted: [Bool] = [admitsSecond(), admit(one) != nil]
    #expect(admitted == [false, true])
  }
}
