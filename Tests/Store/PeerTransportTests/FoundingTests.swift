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

  @Test func onlyAMajorityStopsAMember() {
    let directory = directory([1, 2, 3])
    #expect(!directory.note(NodeID(2), isFoundedOtherwise: true))
    directory.note(NodeID(2), isFoundedOtherwise: false)
    #expect(!directory.note(NodeID(3), isFoundedOtherwise: true))
    #expect(directory.note(NodeID(2), isFoundedOtherwise: true))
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
}
