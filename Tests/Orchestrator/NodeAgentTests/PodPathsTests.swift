import Foundation
import TestKit
import Testing

@testable import NodeAgent

struct PodPathsTests {
  @Test("The user's files and the logs of a worker machine's own parts are not taken for pods")
  func knownUIDs() throws {
    let folder = TestFolder()
    let paths = PodPaths(root: folder.path)
    let (logged, started) = (UUID().uuidString.lowercased(), UUID().uuidString.lowercased())
    let staticPod = String(repeating: "0a", count: 16)
    for name in ["logs/default_web_\(logged)", "logs/app_2027_01", "pods/\(started)", "pods/\(staticPod)", "pods/web"] {
      try FileManager.default.createDirectory(atPath: "\(folder.path)/\(name)", withIntermediateDirectories: true)
    }
    try Data().write(to: URL(fileURLWithPath: paths.logs + "/node-box.log"))
    #expect(paths.knownUIDs() == [logged, started, staticPod])
  }
}
