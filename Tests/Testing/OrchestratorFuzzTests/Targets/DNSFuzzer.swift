import DNS
import Primitives

/// The answer to a pod's question fits its datagram and reads as the records that were given. The records of another
/// server's answer read the same when they are passed on, and the cache changes only its id and TTLs.
enum DNSFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    if let query = try? DomainNameQuery(bytes) {
      checkAnswer(to: query, id: bytes.prefix(2))
      return true
    }
    checkCache(of: bytes)
    guard let services = try? DomainNameMessage.serviceRecords(in: bytes),
      let addresses = try? DomainNameMessage.addresses(in: bytes)
    else { return false }
    invariant(services.allSatisfy { $0.target.utf8.count <= 253 }, "a name beyond the bound")
    let answer = answer(services.prefix(100).map { .service($0) } + addresses.prefix(100).map { .address($0) })
    invariant((try? DomainNameMessage.serviceRecords(in: answer)) == Array(services.prefix(100)), "services change")
    invariant((try? DomainNameMessage.addresses(in: answer)) == Array(addresses.prefix(100)), "addresses change")
    return true
  }

  private static func checkAnswer(to query: DomainNameQuery, id: ArraySlice<UInt8>) {
    let again = try? DomainNameQuery(DomainNameQuery.question(query.name, query.type))
    invariant(again?.name == query.name && again?.type == query.type, "a question changes when it is passed on")
    let addresses: [[UInt8]] = (0..<40).map { [10, 0, 0, $0] }
    let records = addresses.map { DomainNameRecord(name: query.name, .address($0), seconds: 5) }
    let answer = query.answer(records, limit: query.datagramLimit)
    invariant(answer.count <= query.datagramLimit && answer.starts(with: id), "an answer that the client would drop")
    guard let read = try? DomainNameMessage.addresses(in: answer) else { invariantFailure("an unreadable answer") }
    // An unknown version of EDNS gets no records.
    let isTruncated = answer[2] & 2 != 0
    invariant(addresses.starts(with: read), "an answer with other records")
    invariant(isTruncated == (1..<addresses.count).contains(read.count), "records are missing, and nothing says so")
  }

  private static func checkCache(of response: [UInt8]) {
    // The query begins with the response's question, whatever its length.
    let query: [UInt8] = [0x56, 0x78] + response.dropFirst(2).prefix(300)
    var cache: DomainNameCache = DomainNameCache()
    cache.add(response, to: query, now: .zero)
    invariant(cache.response(to: query, now: .seconds(30)) == nil, "a response is cached for too long")
    guard let cached = cache.response(to: query, now: .zero) else { return }
    invariant(cached.count == response.count && cached.starts(with: query.prefix(12)), "the cache changes a response")
  }

  /// With a fixed id, so that the seeds are the same in every run.
  private static func question(_ name: String, _ type: DomainNameQuery.RecordType) -> [UInt8] {
    [0x12, 0x34] + DomainNameQuery.question(name, type).dropFirst(2)
  }

  private static func answer(_ contents: [DomainNameRecord.Content]) -> [UInt8] {
    let name = "_http._tcp.web.default.svc.cluster.local"
    let query = try? DomainNameQuery(question(name, .any))
    return query?.answer(contents.map { DomainNameRecord(name: name, $0, seconds: 30) }) ?? []
  }

  static let seeds: [[UInt8]] = {
    var withOptions = question("Web.Default.svc.cluster.local", .service) + [0, 0, 41, 4, 0xD0, 0, 0, 0, 0, 0, 0]
    withOptions[11] = 1
    let service = ServiceRecord(priority: 1, weight: 5, port: 8_080, target: "web-0.web.default.svc.cluster.local")
    return [
      question("kubernetes.default", .address), question("1.0.96.10.in-addr.arpa", .pointer), withOptions,
      answer([.alias("example.com"), .address([10, 0, 0, 1]), .address([UInt8](repeating: 1, count: 16))]),
      answer([.service(service), .text("1.1.0"), .zone(server: "ns.cluster.local", contact: "admin.cluster.local")]),
    ]
  }()
}
