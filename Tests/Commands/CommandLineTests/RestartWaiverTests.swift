import ArgumentParser
import Foundation
import StoreCommands
import Testing

@testable import Diagnostics

@Suite struct RestartWaiverTests {
  @Test func `each change needs its own waiver`() throws {
    try RestartFlags.parse(["--pid", "1", "--waive", ""]).requireWaivers(for: [])
    try RestartFlags.parse(["--pid", "1", "--waive", "B, A"]).requireWaivers(for: ["A", "B"])
    let failure = #expect(throws: (any Error).self) {
      try RestartFlags.parse(["--pid", "1", "--waive", "A"]).requireWaivers(for: ["A", "B"])
    }
    #expect(String(describing: failure).contains("MARTLET_WAIVE=A,B"))
  }

  @Test(arguments: [
    ("martlet 0.4.20270109161728 (etcd API 3.5.30)", true), ("", true), ("etcd Version: 3.5.30", true),
    ("martlet 0.5.0 (etcd API 3.5.30)", false), ("martlet-store 0.10.1", false), ("martlet 1.0.3", false),
  ])
  func `only earlier releases are checked for changed defaults`(banner: String, isChecked: Bool) {
    #expect(RunningRelease(banner: banner).precedesChangedDefaults == isChecked)
  }
}
