import Primitives
import Testing

@testable import DNS

@Suite struct CacheTests {
  let query = DomainNameQuery.question("a.test", .address)

  func response(to query: [UInt8], _ times: UInt32..., limit: Int = 512) throws -> [UInt8] {
    try DomainNameQuery(query).answer(
      times.map { DomainNameRecord(name: "a.test", .address([10, 0, 0, 1]), seconds: $0) }, limit: limit)
  }

  func lifetime(of response: [UInt8]) -> Int {
    var cache = DomainNameCache()
    cache.add(response, to: query, now: .zero)
    return (0..<100).count { cache.response(to: query, now: .seconds($0)) != nil }
  }

  @Test func aHitHasTheClientsIDAndTheRemainingTime() throws {
    var cache = DomainNameCache()
    cache.add(try response(to: query, 20, 600), to: query, now: .seconds(100))
    let again = [~query[0]] + query.dropFirst()
    #expect(try cache.response(to: again, now: .seconds(107)) == response(to: again, 13, 13))
    #expect(cache.response(to: DomainNameQuery.question("a.test", .longAddress), now: .seconds(107)) == nil)
  }

  @Test(arguments: [(0, 0), (7, 7), (3_600, 30), (1 << 31, 0)] as [(UInt32, Int)])
  func theTTLIsKept(seconds: UInt32, expected: Int) throws {
    #expect(lifetime(of: try response(to: query, seconds)) == expected)
  }

  @Test func aMissingNameIsCachedByItsZone() throws {
    let parsed = try DomainNameQuery(query)
    let zone = DomainNameRecord(name: "test", .zone(server: "ns.test", contact: "c.test"), seconds: 9)
    #expect(lifetime(of: parsed.answer([], .noSuchName, authority: [zone])) == 9)
    #expect(lifetime(of: parsed.answer([], authority: [zone]).dropLast() + [4]) == 4)
    #expect(lifetime(of: parsed.answer([], .noSuchName)) == 0)
    #expect(lifetime(of: parsed.answer([], .failed, authority: [zone])) == 0)
  }

  @Test func partialAndForeignResponsesAreNotCached() throws {
    #expect(lifetime(of: try response(to: query, 9, 9, limit: 45)) == 0)
    #expect(lifetime(of: try response(to: DomainNameQuery.question("b.test", .address), 9)) == 0)
    let whole = try response(to: query, 9, 9)
    for count in whole.indices { #expect(lifetime(of: Array(whole.prefix(count))) == 0) }
    var random = RandomSource(seed: 1)
    for _ in 0..<500 {
      #expect(lifetime(of: whole.map { random.oneIn(20) ? UInt8(random.below(256)) : $0 }) <= 30)
    }
  }

  @Test func theOldestEntriesMakeRoom() throws {
    var cache = DomainNameCache()
    let queries = (0...2 * DomainNameCache.Limits.generation).map { DomainNameQuery.question("\($0).test", .address) }
    for query in queries { cache.add(try response(to: query, 9), to: query, now: .zero) }
    #expect(queries.firstIndex { cache.response(to: $0, now: .zero) != nil } == DomainNameCache.Limits.generation)
  }
}
