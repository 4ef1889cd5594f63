import Foundation
import TestKit
import Testing

@testable import ZoneInfo

@Suite("Time zones of CronJobs")
struct ZoneDatabaseTests {
  /// A TZif file with no transitions.
  private static func file(rule: String) -> [UInt8] {
    var block = Array("TZif2".utf8) + [UInt8](repeating: 0, count: 39 + 7)
    (block[39], block[43]) = (1, 1)
    return block + block + Array("\n\(rule)\n".utf8)
  }

  @Test("The machine's file wins over the built-in rules, and is read again")
  func update() throws {
    let folder = NSTemporaryDirectory() + "martlet-test-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: folder + "/Europe", withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: folder) }
    let zones = ZoneDatabase(environment: ["ZONEINFO": folder, "TZ": ":Europe/Berlin"], lifetime: .zero)
    #expect(zones.offset(of: "Europe/Berlin", at: 0) == 3_600)
    try Data(Self.file(rule: "<+0545>-5:45")).write(to: URL(filePath: folder + "/Europe/Berlin"))
    #expect(zones.offset(of: "Europe/Berlin", at: 0) == 20_700)
    #expect(zones.offset(of: nil, at: 0) == 20_700)
    for name in ["Europe", "Europe/Nowhere", "Europe/../Europe/Berlin", folder + "/Europe/Berlin"] {
      #expect(zones.offset(of: name, at: 0) == nil, "\(name)")
    }
    // Earlier releases accepted this zone name.
    #expect(zones.offset(of: "GMT+2", at: 0) == 7_200)
  }

  @Test("A file that is cut off, or has a bad rule, is no zone")
  func damaged() {
    let whole = Self.file(rule: "EST5EDT,0/0,J365/25")
    for time in [Int64.min, 0, 15_000_000, .max] { #expect(ZoneFile(whole)?.offset(at: time) == -14_400) }
    for count in whole.indices { #expect(ZoneFile(Array(whole.prefix(count))) == nil) }
    #expect(ZoneFile(Self.file(rule: "CET-1CEST,M13.5.0,M10.5.0")) == nil)
  }
}
