import Foundation
import Persistence
import Primitives
import SimulatedStorage
import TestKit
import Testing

extension SnapshotTests {
  static let lz4 = "/usr/bin/lz4"

  @Test(.needs("lz4"))
  func lz4AcceptsTheFile() throws {
    let folder = try TemporaryFolder()
    for sample in [SampleSnapshot(), SampleSnapshot.large(bytes: 2_000_000)] {
      let disk = try SampleSnapshot.makeDisk()
      let file = try sample.write(on: disk)
      let path = folder.path + "/sample.lz4"
      let bytes = try #require(disk.contents(of: file.path))
      try Data(bytes).write(to: URL(fileURLWithPath: path))
      try Program(path: Self.lz4).setUp(["-d", "-f", "-q", path, path + ".plain"])
      let contents = sample.contents
      let plain = contents.keys.sorted().flatMap { contents[$0] ?? [] }
      #expect(FileManager.default.contents(atPath: path + ".plain") == Data(plain))
    }
  }
}
