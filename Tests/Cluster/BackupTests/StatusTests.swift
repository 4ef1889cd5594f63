import Testing

@testable import SnapshotStorage

@Suite struct StatusTests {
  @Test(arguments: [("@every 12h", Int64(3600)), ("@every 10m", 600), ("@every 1s", 5)])
  func aBackupIsOverdueUntilOneSucceeds(cron: String, grace: Int64) throws {
    let schedule = try SnapshotSchedule(cron, flag: "")
    var status = BackupStatus(destination: "", due: 599, schedule)
    status.failed("down")
    #expect(!status.isOverdue(at: 599 + grace) && status.isOverdue(at: 600 + grace))
    status.succeeded(at: 9000, schedule)
    #expect(!status.isOverdue(at: 9000) && status.error == nil)
  }

  @Test func aRetrySendsTheSameSnapshotUntilTheNextIsDue() throws {
    let schedule = try SnapshotSchedule("@every 100s", flag: "")
    var status = BackupStatus(destination: "", due: 100, schedule)
    status.lastSaved = 101
    #expect([100, 101, 199, 200].map { status.unsent(at: $0, schedule) } == [nil, 101, 101, nil])
    status.succeeded(at: 150, schedule)
    #expect(status.unsent(at: 160, schedule) == nil && status.lastSuccess == 101)
  }
}
