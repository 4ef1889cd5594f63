import TestKit
import Testing

@testable import Images
@testable import Linux

/// Which image store `martlet image` finds in a data directory, and which nodes it lists as that store's readers.
@Suite struct ImageLocationTests {
  private let folder = TestFolder()
  private var data: String { Disk.realPath(folder.path) ?? "" }

  private func make(_ paths: String...) throws { for path in paths { try Disk.makeDirectories("\(data)/\(path)") } }
  private func roots(_ path: String = "") -> [String] {
    ImageStore.all(in: data + path).map { String($0.root.dropFirst(data.count)) }
  }

  @Test func `a data directory keeps the store that it began with`() throws {
    #expect(ImageStore.root(ofCluster: data) == data + "/images")
    try make("logs", "pki", "node/images")
    #expect(ImageStore.root(ofCluster: data) == data + "/node/images")
    #expect(roots() == ["/node/images"] && roots("/node") == ["/node/images"] && roots("/node-2") == ["/node/images"])
  }

  @Test func `several nodes share a store, whichever directory is named`() throws {
    try make("logs", "pki", "images", "node-1/runtime")
    #expect(roots() == ["/images"] && roots("/node-1") == ["/images"] && roots("/node") == ["/images"])
    #expect(roots("/node-1/runtime") == ["/node-1/runtime/images"])
  }

  @Test func `agents say where their store is, and whether they run`() throws {
    try make("logs")
    let store = ImageStore(root: data + "/elsewhere")
    func reader(_ number: Int) -> ImageStoreReader {
      ImageStoreReader(name: "n\(number)", directory: "\(data)/node-\(number)", kubeconfig: nil)
    }
    let presence = try reader(1).register(with: store)
    defer { withExtendedLifetime(presence) {} }
    _ = try reader(2).register(with: store)
    #expect(roots() == ["/elsewhere"])
    // A child of another test has the lock too, from its fork until its exec.
    #expect(waitUntil(seconds: 10) { store.readers().map { "\($0.name) \($0.isRunning)" } == ["n1 true", "n2 false"] })
    _ = try reader(2).register(with: ImageStore(root: data + "/other"))
    #expect(roots() == ["/elsewhere", "/other"] && store.readers().map(\.name) == ["n1"])
  }
}
