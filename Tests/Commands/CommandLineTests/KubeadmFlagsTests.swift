import ArgumentParser
import Foundation
import Machines
import PastObjects
import TestKit
import Testing

@testable import ClusterCommands

@Suite struct KubeadmFlagsTests {
  private func setting(_ text: String, plugin: String? = nil) throws -> KubeadmSetting {
    let flag: PartFlag = try PartFlag(text)
    return KubeadmSetting(
      origin: plugin.map { "the plugin \($0)" } ?? "the --\(flag.name)", name: plugin ?? flag.name,
      fate: .partFlag(part: flag.part, name: flag.name, value: flag.value))
  }

  @Test func aRestrictionIsKeptOrStopsTheMove() throws {
    let plugins: [KubeadmSetting] = try ["AlwaysPullImages", "PodSecurity", "DenyServiceExternalIPs"].map {
      try setting("apiserver.enable-admission-plugins=" + $0, plugin: $0)
    }
    let others: [KubeadmSetting] = try ["node.pod-max-pids=512", "node.kube-api-qps=9"].map { try setting($0) }
    let advice = KubeadmAdvice(plugins + others)
    #expect(advice.kept.flags.map(\.value) == ["PodSecurity", "512"])
    #expect(advice.losses == ["AlwaysPullImages", "DenyServiceExternalIPs"])
    let refusal = #expect(throws: (any Error).self) { try advice.checkLosses(accepted: ["AlwaysPullImages"]) }
    #expect(refusal.map { "\($0)" }?.hasSuffix("--accept-loss DenyServiceExternalIPs") == true)
    try advice.checkLosses(accepted: ["DenyServiceExternalIPs,AlwaysPullImages"])
    #expect(advice.kept.joinWords(isControlPlane: false) == ["--extra-config", "node.pod-max-pids=512"])
  }

  @Test func aPlainStartHasTheKeptFlags() throws {
    let folder = TestFolder()
    defer { withExtendedLifetime(folder) {} }
    func start(keeping flag: String, _ given: String...) throws -> [String] {
      try KubeadmFlags(flags: [PartFlag(flag)]).text.write(
        toFile: "\(folder.path)/\(KubeadmFlags.fileName)", atomically: false, encoding: .utf8)
      return try UpOptions(UpCommand.parse(["--data-dir", folder.path] + given)).extra["node"] ?? []
    }
    #expect(try start(keeping: "node.pod-max-pids=512").contains("--pod-max-pids=512"))
    let replaced: [String] = try start(keeping: "node.pod-max-pids=512", "--extra-config", "node.pod-max-pids=99")
    #expect(replaced.filter { $0.hasPrefix("--pod-max-pids") } == ["--pod-max-pids=99"])
    let refusal = #expect(throws: (any Error).self) { try start(keeping: "apiserver.token-auth-file=/no/such/file") }
    #expect(refusal.map { "\($0)" }?.contains(KubeadmFlags.fileName) == true)
  }
}
