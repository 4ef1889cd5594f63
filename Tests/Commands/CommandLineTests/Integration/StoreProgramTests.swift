import ArgumentParser
import Diagnostics
import Foundation
import StoreMember
import TestKit
import Testing

@testable import StoreCommands

@Suite(.needs("martlet", "git")) struct StoreProgramTests {
  @Test func theLibraryHasTheDefaultsOfTheFlags() throws {
    let parsed = try StoreConfiguration(StoreCommand.parse([]))
    let plain = try StoreConfiguration(
      name: "default", dataDirectory: "default.martlet", clients: parsed.listenClients, peers: parsed.listenPeers)
    #expect("\(parsed)" == "\(plain)")
  }

  @Test func threeMembersRunFromTheStoresProgramAlone() throws {
    let store = try #require(Peers.martletStore)
    let ports = try (0..<3).map { _ in try Loopback.freePorts(inARow: 2) }
    let folder = TestFolder()
    let members = try Program(path: Peers.repository + "/Scripts/prepare/three-members").start(
      [store.path, "--data-dir", folder.path, "--store-ports", ports.map(String.init).joined(separator: ",")])
    defer { members.signal(SIGTERM) }
    try #require(waitUntil(seconds: 90) { members.output.contains("The store is ready") }, "\(members.errors)")
    #expect(try store.run(["ctl", "--endpoints=127.0.0.1:\(ports[0])", "put", "k", "v"]).output == "OK\n")
    #expect(try store.run(["ctl", "--endpoints=127.0.0.1:\(ports[2])", "get", "k"]).output == "k\nv\n")
    #expect(try store.run(["up"]).status == 2)
    members.signal(SIGTERM)
    #expect(members.waitUntilExit(seconds: 60) && members.status == 0)
    #expect(ports.allSatisfy { (try? LoopbackConnection(port: $0)) == nil })
  }

  @Test func aStampedProgramHasTheTimeOfItsCommitAsItsVersion() throws {
    let folder = TestFolder()
    let copy = Program(path: folder.path + "/martlet-store")
    try Program(path: "/bin/cp").setUp([try #require(Peers.martletStore).path, copy.path])
    try Program(path: Peers.repository + "/Scripts/prepare/stamp-build").setUp([copy.path])
    let time = try Program(path: "/usr/bin/env").run(
      ["TZ=UTC", "git", "-C", Peers.repository, "log", "-1", "--pretty=format:%cd", "--date=format-local:%Y%m%d%H%M%S"])
    let series = Version.martlet.dropLast(".0".count)
    #expect(try copy.run(["--version"]).output.hasPrefix("martlet-store \(series).\(time.output) "))
    let changes = try String(contentsOfFile: Peers.repository + "/CHANGELOG.md", encoding: .utf8)
    #expect(changes.contains("\n## \(series)\n"))
  }
}
