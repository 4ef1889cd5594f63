import NIOCore
import Primitives
import Replica
import Testing

@testable import PeerTransport

/// Which peers the founding members of a restored cluster accept.
@Suite struct FoundingTests {
  private let mark: FoundingMark = FoundingMark(hash: 77, founders: [NodeID(1), NodeID(2), NodeID(3)])

  private func directory(_ ids: [UInt64], name: String = "") -> PeerDirectory {
    let members = ids.map { ClusterMember(id: NodeID($0), name: name, peerURLs: [], clientURLs: []) }
    return PeerDirectory(ClusterRoster(members: members))
  }

  @Test func foundersNeedTheSameMark() {
    let directory = directory([1, 2, 3], name: "m")
    #expect([77, 78, 0].map { directory.sharesFounding(NodeID(2), shown: $0, own: mark) } == [true, false, false])
    #expect([77, 0].map { directory.sharesFounding(NodeID(2), shown: $0, own: nil) } == [false, true])
  }

  @Test("Members that were added later need none, whatever their release")
  func addedMembers() {
    #expect(directory([1, 2, 3, 9]).sharesFounding(NodeID(9), shown: 0, own: mark))
    #expect(directory([1, 2, 3], name: "m").sharesFounding(NodeID(9), shown: 0, own: mark), "added meanwhile")
    #expect(!directory([1, 2, 3]).sharesFounding(NodeID(9), shown: 0, own: mark), "of the lost cluster")
  }

  @Test("A hello without a mark is that of earlier releases", arguments: [(0, 2), (77, 3)] as [(UInt64, UInt16)])
  func hello(founding: UInt64, version: UInt16) throws {
    let hello = PeerHello(cluster: 7, from: NodeID(1), to: NodeID(2), urls: ["http://a:1"], founding: founding)
    var bytes = ByteBuffer()
    hello.write(into: &bytes)
    #expect(bytes.getInteger(at: 8, endianness: .little, as: UInt16.self) == version)
    var short = try #require(bytes.getSlice(at: 0, length: bytes.readableBytes - 1))
    #expect(try PeerHello.read(from: &short) == nil && short.readerIndex == 0)
    #expect(try PeerHello.read(from: &bytes) == hello)
  }

  @Test("A hello with a standing gets one back, except from a member that can't read it")
  func standings() throws {
    let standing = MemberStanding(
      ClusterIdentity(cluster: 7, member: NodeID(1)), history: ClusterHistory(.restore, id: 5))
    let hello = PeerHello(cluster: 7, from: NodeID(1), to: NodeID(2), founding: 77, standing: standing)
    var bytes = ByteBuffer()
    hello.write(into: &bytes)
    var short = try #require(bytes.getSlice(at: 0, length: bytes.readableBytes - 1))
    #expect(try PeerHello.read(from: &short) == nil && short.readerIndex == 0)
    #expect(try PeerHello.read(from: &bytes) == hello)
    for answer in [
      PeerAnswer(standing: standing), PeerAnswer(status: 8, reason: "split", standing: standing),
      PeerAnswer(status: 2, reason: "version"),
    ] {
      var bytes = ByteBuffer()
      answer.write(into: &bytes)
      #expect(try PeerAnswer.read(bytes, to: hello) == answer)
      bytes.moveWriterIndex(to: bytes.writerIndex - 1)
      #expect(try PeerAnswer.read(bytes, to: hello) == nil)
    }
  }

  @Test func manyHandshakesTakeNoMoreStack() {
    let histories = PeerHistories(
      HistoryGuard(
        ClusterIdentity(cluster: 7, member: NodeID(1)), history: ClusterHistory(.founding), members: [],
        hasEmptyLog: false, process: 1, electionTimeout: .seconds(1)))
    histories.observe { ReplicaStatus() }
    #expect((0..<20_000).allSatisfy { _ in histories.with { $0.isOpen } })
  }
}
