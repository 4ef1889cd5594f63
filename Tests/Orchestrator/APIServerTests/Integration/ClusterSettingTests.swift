import ClusterPlan
import ClusterSettings
import Foundation
import KubeAPI
import KubeClient
import Primitives
import TestKit
import Testing

@testable import APIServer
@testable import Machines
@testable import RequestHandlers

@Suite("A setting of the whole cluster", .timeLimit(.minutes(2)), .needs("curl"))
struct ClusterSettingTests {
  private struct Entries: ClusterSetting {
    let key = "entries"

    func encode(_ content: [String: String]) throws -> [UInt8] { Array(try JSONEncoder().encode(content)) }

    func decode(_ stored: [UInt8]) throws -> [String: String] {
      try JSONDecoder().decode([String: String].self, from: Data(stored))
    }
  }

  private let store = MemoryStore()

  @Test("keeps the changes of machines that write at once", arguments: [true, false])
  func concurrentUpdates(throughAPI: Bool) async throws {
    try await ServerFixture.with(store) { _, api in
      let settings: any SettingsStore = throughAPI ? PublicSettings(api) : StoreSettings(store)
      try await withThrowingDiscardingTaskGroup { group in
        for name in ["a", "b", "c"] {
          group.addTask { try await Entries().update(in: settings) { ($0 ?? [:]).merging([name: ""]) { $1 } } }
        }
      }
      let revision = try #require(try await settings.setting(at: "entries")).revision
      for stale in [Revision.zero, Revision(revision.rawValue - 1)] {
        #expect(try await !Entries().write(["stale": ""], after: stale, to: settings))
      }
      #expect(try await Entries().update(in: settings) { $0 ?? [:] }.keys.sorted() == ["a", "b", "c"])
      #expect(try await settings.setting(at: "entries")?.revision == revision)
    }
  }

  @Test("that is damaged is overwritten only on request")
  func damage() async throws {
    try await store.set("entries", "?")
    let settings = StoreSettings(store)
    await #expect(throws: DecodingError.self) { try await Entries().update(in: settings) { _ in [:] } }
    try await Entries().update(in: settings, absent: [:], discardsDamage: true) { _ in [:] }
    #expect(try await Entries().read(from: settings) == [:])
  }

  @Test("opens as 1c59386f stored it")
  func released() throws {
    let file = URL(filePath: Peers.repository + "/Tests/Released/1c59386/settings.json")
    let data = try Data(contentsOf: file)
    let sample = try Value(json: Array(data))
    func content<Setting: ClusterSetting>(_ setting: Setting) throws -> Setting.Content {
      try setting.decode(#require(sample["records"][setting.key].string.flatMap { Base64.decode($0) }))
    }
    let access = try content(AccessSetting(tokenKey: #require(sample["files"]["sa.key"].string)))
    #expect(access.flags.mapValues(\.values) == ["service-account-issuer": ["https://issuer.example"]])
    let order = try content(RotationRecords.OrderSetting())
    #expect(order.step == .renew && order.isFinished)
    #expect(try JSONDecoder().decode(RotatingKeys.self, from: data).open(order.sealedKeys).serial == order.serial)
  }
}
