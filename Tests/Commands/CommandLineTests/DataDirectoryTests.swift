import Foundation
import Machines
import TestKit
import Testing

@Suite struct DataDirectoryTests {
  private let folder: TestFolder = TestFolder()
  private let data: String

  init() throws {
    data = DataDirectory.resolved(folder.path) + "/disk/data"
    try FileManager.default.createDirectory(atPath: data + "/pki", withIntermediateDirectories: true)
    for name in [DataDirectory.lockFile, "kubeconfig", "other"] {
      try "".write(toFile: "\(data)/\(name)", atomically: false, encoding: .utf8)
    }
    try FileManager.default.createSymbolicLink(atPath: folder.path + "/link", withDestinationPath: data)
    try FileManager.default.createSymbolicLink(atPath: folder.path + "/config", withDestinationPath: "link/kubeconfig")
  }

  @Test(arguments: ["disk/data/", "disk//data/.", "disk/data/pki/..", "link", "link/", "link/../data"])
  func everySpellingFindsTheSameDirectory(spelling: String) throws {
    #expect(try DataDirectory.find("\(folder.path)/\(spelling)") == data)
    #expect(DataDirectory.resolved("\(folder.path)/\(spelling)/new/../newer/") == data + "/newer")
  }

  @Test func whatErasesDataDoesNotChooseBetweenTwoDirectories() throws {
    let usual = [folder.path + "/absent", folder.path + "/link"]
    try DataDirectory.checkIsUnambiguous(nil, named: data, usual: usual)
    try DataDirectory.checkIsUnambiguous("/other", named: "/other", usual: usual)
    #expect(throws: (any Error).self) { try DataDirectory.checkIsUnambiguous(nil, named: "/other", usual: usual) }
  }

  @Test func onlyTheAdministratorsKubeconfigLeadsToItsDirectory() {
    #expect(DataDirectory.ofKubeconfig("\(folder.path)/absent:\(folder.path)/config") == data)
    #expect(DataDirectory.ofKubeconfig("\(data)/other:\(data)/kubeconfig") == nil)
    #expect(DataDirectory.ofKubeconfig("") == nil)
  }
}
