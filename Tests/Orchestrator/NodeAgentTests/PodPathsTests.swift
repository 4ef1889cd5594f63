import Foundation
import TestKit
import Testing

@testable import NodeAgent

struct PodPathsTests {
  @Test("The logs of a worker machine's own parts are not taken for pods")
  func knownUIDs() throws {
    let folder = TestFolder()
    let paths = PodPaths(root: folder.path)
    try FileManager.default.createDirectory(atPath: paths.logs + "/default_web_1234", withIntermediateDirectories: true)
    try Data().write(to: URL(fileURLWithPath: paths.logs + "/node-box.log"))
    #expect(paths.knownUIDs() == ["1234"])
  }
}
