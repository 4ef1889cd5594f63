import Testing

@testable import EtcdServer

@Suite struct PendingRepliesTests {
  @Test(
    "A token names its recipient",
    arguments: [ReplyRecipient.watches, .proposals, .reads, .keepAlives, .replicaRequests])
  func recipient(_ recipient: ReplyRecipient) {
    var pending = PendingReplies<Int>(for: recipient)
    let tokens = (0..<100).map { pending.add($0) }
    #expect(tokens.allSatisfy { ReplyRecipient(token: $0) == recipient })
    let taken = tokens.map { pending.take($0) }
    #expect(taken == Array(0..<100))
  }

  @Test("Events, which have token zero, go to the watches")
  func events() { #expect(ReplyRecipient(token: 0) == .watches) }

  @Test("A late reply to an expired request doesn't reach the next request in its slot")
  func lateReply() {
    var pending = PendingReplies<String>(for: .proposals)
    let (first, second) = (pending.add("expires"), pending.add("stays"))
    let expired = pending.takeAll { $0 == "expires" }
    #expect(expired == ["expires"])
    let third = pending.add("reuses the slot")
    let taken = [first, second, third, third].map { pending.take($0) }
    #expect(taken == [nil, "stays", "reuses the slot", nil])
  }
}
