import Foundation
import TestKit
import Testing

@testable import StoreMember

@Suite struct ForeignDataTests {
  /// The refusal of member `m`, with its data in `m.martlet`, beside these folders.
  private func refusal(beside folders: String, _ change: (inout StoreConfiguration) -> Void = { _ in }) throws -> String
  {
    let root = TestFolder()
    for folder in folders.split(separator: " ") {
      try FileManager.default.createDirectory(atPath: "\(root.path)/\(folder)", withIntermediateDirectories: true)
    }
    var configuration = try StoreConfiguration(
      name: "m", dataDirectory: root.path + "/m.martlet", clients: [], peers: [])
    change(&configuration)
    return withExtendedLifetime(root) {
      do { try ForeignData.refuse(for: configuration, workingDirectory: root.path) } catch { return "\(error)" }
      return ""
    }
  }

  @Test(arguments: [
    ("m.etcd/member/wal", "m.etcd holds etcd's data"), ("m.etcd/member/snap m.martlet", "m.etcd holds etcd's data"),
    ("m.etcd/snap/a", "pass --data-dir m.etcd"), ("m.martlet/member/snap", "m.martlet holds etcd's data"),
    ("m.martlet/member/wal m.martlet/snap/a", "m.martlet holds etcd's data"),
  ])
  func noEmptyStoreIsServedBesideData(folders: String, expected: String) throws {
    #expect(try refusal(beside: folders).contains(expected))
  }

  @Test(arguments: ["", "m.etcd", "other.etcd/member/wal", "m.etcd/member/wal m.martlet/snap/a"])
  func otherStartsGoOn(folders: String) throws { #expect(try refusal(beside: folders) == "") }

  @Test func aGivenDirectoryAndAJoinAreNoMistake() throws {
    #expect(try refusal(beside: "m.etcd/member/wal") { $0.isDataDirectoryGiven = true } == "")
    #expect(try refusal(beside: "m.etcd/member/wal") { $0.joinsExisting = true } == "")
  }
}
