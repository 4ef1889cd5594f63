import Testing

@testable import DNS

/// Questions as clients send them, and what goes back.
@Suite struct QueryTests {
  private static let question =
    [0x12, 0x34, 0x01, 0, 0, 1, 0, 0, 0, 0, 0, 0] + DiscoveryTests.label("Web") + DiscoveryTests.label("io")
    + [0, 0, 1, 0, 1]

  @Test func anAnswerRepeatsTheQuestion() throws {
    let query = try DomainNameQuery(Self.question)
    #expect(query.name == "web.io")
    #expect(query.type == .address)
    let answer = query.answer([
      DomainNameRecord(name: "web.io", .alias("a.b"), seconds: 5),
      DomainNameRecord(name: "a.b", .address([10, 0, 0, 1]), seconds: 300),
    ])
    #expect(
      answer
        == [0x12, 0x34, 0x85, 0x80, 0, 1, 0, 2, 0, 0, 0, 0] + Self.question.dropFirst(12)
        + [0xC0, 12, 0, 5, 0, 1, 0, 0, 0, 5, 0, 5, 1, 97, 1, 98, 0]
        + [1, 97, 1, 98, 0, 0, 1, 0, 1, 0, 0, 1, 44, 0, 4, 10, 0, 0, 1])
    #expect(try DomainNameMessage.addresses(in: answer) == [[10, 0, 0, 1]])
  }

  @Test("What doesn't fit is left out, and the answer says so")
  func truncated() throws {
    let query = try DomainNameQuery(Self.question)
    let records = (0..<40).map { DomainNameRecord(name: "web.io", .address([10, 0, 0, $0]), seconds: 5) }
    let answer = query.answer(records, limit: 512)
    #expect(answer.count <= 512)
    #expect(answer[2] & 0x02 == 0x02)
    #expect(try DomainNameMessage.addresses(in: answer).count == 30)
    #expect(query.answer([], .noSuchName)[3] & 0x0F == 3)
  }

  @Test("A client that names a size gets as much, and hears ours")
  func sizes() throws {
    func query(size: [UInt8], version: UInt8 = 0) throws -> DomainNameQuery {
      var bytes = Self.question
      bytes[11] = 1
      bytes += [0, 0, 41]
      bytes += size
      bytes += [0, version, 0, 0, 0, 0]
      return try DomainNameQuery(bytes)
    }
    #expect(try DomainNameQuery(Self.question).datagramLimit == 512)
    #expect(try [[0, 9], [4, 208], [255, 255]].map { try query(size: $0).datagramLimit } == [512, 1_232, 4_096])
    let records = (0..<80).map { DomainNameRecord(name: "web.io", .address([10, 0, 0, $0]), seconds: 5) }
    let answer = try query(size: [4, 208]).answer(records, limit: 1_232)
    #expect(try DomainNameMessage.addresses(in: answer).count == 74)
    #expect(Array(answer.suffix(11)) == [0, 0, 41, 16, 0, 0, 0, 0, 0, 0, 0])
    let refusal = try query(size: [4, 208], version: 1).answer(records)
    #expect(Array(refusal.dropFirst(Self.question.count)) == [0, 0, 41, 16, 0, 1, 0, 0, 0, 0, 0])
  }

  @Test func onlyQuestionsAreTaken() {
    for count in 0..<Self.question.count {
      #expect(throws: DomainNameMessageError.self) {
        try DomainNameQuery(Array(Self.question.prefix(count)))
      }
    }
    #expect(throws: DomainNameMessageError.self) { try DomainNameQuery(DiscoveryTests.answer) }
  }
}
