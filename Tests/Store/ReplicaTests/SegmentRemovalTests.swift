import Glibc
import Persistence
import Primitives
import Raft
import TestKit
import Testing

@testable import Replica

@Suite struct SegmentRemovalTests {
  @Test func `the log's old segments are freed in steps`() throws {
    let folder = TestFolder()
    defer { withExtendedLifetime(folder) {} }
    let (path, size) = (folder.path + "/segment", UInt64(64 << 20))
    let fileSystem = LinuxFileSystem()
    let founder = ClusterMember(id: NodeID(1), name: "m1", peerURLs: ["http://m1"], clientURLs: [])
    let (_, disk) = try RecoveredReplica.open(
      directory: folder.path + "/data", identity: ClusterIdentity(cluster: 1, member: founder.id), founders: [founder],
      fileSystem: fileSystem, logSettings: LogSettings(segmentBytes: 16 << 10, preparedSegments: 1))
    try fileSystem.perform([.truncate(path: path, size: size)])
    // O_PATH keeps showing the size of a removed file.
    let witness = open(path, 0o10000000 | O_CLOEXEC)
    defer { close(witness) }
    let job = DiskJob(ticket: DiskTicket(rawValue: 1), operations: [.remove(path: path)])
    guard case .maintenance(let result) = disk.perform(.maintenance(job)) else {
      Issue.record("the result is not that of a maintenance job")
      return
    }
    _ = try result.outcome.get()
    #expect(try fileSystem.size(path) == nil)
    #expect(try #require(try fileSystem.size("/proc/self/fd/\(witness)")) <= 8 << 20)
  }
}
