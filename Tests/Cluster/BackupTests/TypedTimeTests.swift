import SnapshotStorage
import Testing

@Suite struct TypedTimeTests {
  /// 2027-01-15 08:00:00 UTC.
  private static let now: Int64 = 1_800_000_000_000_000

  /// A zone whose clocks went back from 03:00 to 02:00 on 25 October 2026.
  private static let zone: TypedTime.Zone = { $0 < 1_792_890_000 ? 7_200 : 3_600 }

  private func read(_ text: String) throws -> String {
    TypedTime.text(try TypedTime.time(text, flag: "--at", now: Self.now, zone: Self.zone), zone: Self.zone)
  }

  @Test(arguments: [
    ("15m", "2027-01-15 08:45:00"), ("1d", "2027-01-14 09:00:00"), ("1d12h ago", "2027-01-13 21:00:00"),
    ("8:30", "2027-01-15 08:30:00"), ("2027-01-02", "2027-01-02 00:00:00"),
    ("2027-01-02 15:18:17", "2027-01-02 15:18:17"),
    ("2027-01-02T15:18:17.25Z", "2027-01-02 16:18:17.250000"), ("2027-01-02 15:18 -0500", "2027-01-02 21:18:00"),
    ("2026-10-25 02:30 +01:00", "2026-10-25 02:30:00"),
  ])
  func aTimeIsEchoedWithItsZoneInAFormThatReadsBack(typed: String, echoed: String) throws {
    #expect(try read(typed) == echoed + " +01:00")
    #expect(try read(read(typed)) == read(typed))
  }

  @Test(arguments: ["", "yesterday", "15", "2027-02-30 10:00", "25:00", "99999999999d", "2026-10-25 02:30"])
  func whatIsNoSingleMomentIsRefused(typed: String) {
    #expect(throws: (any Error).self) { try read(typed) }
  }
}
