import Foundation
import StoreMember
import TestKit
import Testing

@Suite struct EtcdDataDirectoryTests {
  private let folder = TestFolder()

  private func addDatabase(in name: String) throws {
    try FileManager.default.createDirectory(atPath: "\(folder.path)/\(name)/snap", withIntermediateDirectories: true)
    try "keys".write(toFile: "\(folder.path)/\(name)/snap/db", atomically: false, encoding: .utf8)
  }

  /// With `member.retired`, an earlier call was interrupted after the rename.
  @Test(arguments: ["member", "member.retired"]) func retiringKeepsTheDataAndCanBeRepeated(name: String) throws {
    try addDatabase(in: name)
    for _ in 1...2 {
      try EtcdDataDirectory(folder.path).retire()
      #expect(try String(contentsOfFile: "\(folder.path)/member.retired/snap/db", encoding: .utf8) == "keys")
      for file in ["member", "proxy"] {
        #expect(try String(contentsOfFile: "\(folder.path)/\(file)", encoding: .utf8).hasPrefix("Martlet has replaced"))
      }
    }
  }

  @Test func otherDirectoriesAndEarlierDataAreLeftAlone() throws {
    #expect(throws: (any Error).self) { try EtcdDataDirectory(folder.path) }
    try addDatabase(in: "member")
    try addDatabase(in: "member.retired")
    #expect(throws: (any Error).self) { try EtcdDataDirectory(folder.path) }
  }
}
