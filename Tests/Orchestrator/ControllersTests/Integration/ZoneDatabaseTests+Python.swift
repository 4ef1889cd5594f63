import Foundation
import TestKit
import Testing

@testable import ZoneInfo

extension ZoneDatabaseTests {
  @Test("Every zone changes its offset at the second at which Python's does", .needs("python-clients", "tzdata"))
  func sameAsPython() throws {
    // 2026 is in the files' tables, 2040 only in their rules.
    let script = """
      import bisect, datetime, os, zoneinfo
      for name in zoneinfo.available_timezones():
          if not os.path.exists("/usr/share/zoneinfo/" + name): continue
          zone = zoneinfo.ZoneInfo(name)
          offset = lambda time: int(datetime.datetime.fromtimestamp(time, zone).utcoffset().total_seconds())
          for start in (1767225600, 1783000000, 2208988800, 2224760000):
              change = start + bisect.bisect(range(start, start + 15770000), False, key=lambda t: offset(t) != offset(start))
              for time in (change - 1, change): print(name, time, offset(time))
      """
    let lines = try #require(Peers.python).run(["-c", script], seconds: 300).output.split(separator: "\n")
    #expect(lines.count > 2_000)
    let zones = ZoneDatabase(environment: [:])
    let wrong = lines.map { $0.split(separator: " ") }.filter {
      zones.offset(of: String($0[0]), at: Int64($0[1]) ?? 0) != Int64($0[2])
    }
    #expect(wrong.isEmpty)
  }
}
