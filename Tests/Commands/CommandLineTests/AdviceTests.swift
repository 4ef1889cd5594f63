import ArgumentParser
import Foundation
import KubeAPI
import TestKit
import Testing

@testable import ClusterCommands

@Suite struct AdviceTests {
  private let folder: TestFolder = TestFolder()

  @Test func `a purge names the volumes that it has kept`() throws {
    let volumes: String = folder.path + "/node/volumes"
    try FileManager.default.createDirectory(atPath: volumes, withIntermediateDirectories: true)
    #expect(!PurgeReport.explanation(ofFilesLeftIn: folder.path).contains("volumes' data"))
    try FileManager.default.createDirectory(atPath: volumes + "/pvc-1", withIntermediateDirectories: true)
    #expect(
      PurgeReport.explanation(ofFilesLeftIn: folder.path)
        == "kept the folders that existed before Martlet's first start, and with them the volumes' data in \(volumes)")
  }

  @Test(arguments: [false, true]) func `a purge announces only the losses that follow`(predates: Bool) throws {
    let volumes: String = folder.path + "/node/volumes"
    try FileManager.default.createDirectory(atPath: volumes + "/pvc-1", withIntermediateDirectories: true)
    if predates {
      try #"["node"]"#.write(toFile: folder.path + "/.martlet-foreign", atomically: false, encoding: .utf8)
    }
    let text = try PurgeReport.losses(in: folder.path, hasPeers: false).joined(separator: "\n")
    #expect(text.contains("the data of 1 volume (") == !predates)
    #expect(text.hasSuffix("keys and data that are in it now: node") == predates)
  }
}
