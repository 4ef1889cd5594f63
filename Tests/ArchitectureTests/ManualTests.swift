import Foundation
import TestKit
import Testing

@Suite struct ManualTests {
  /// The targets of a page's links within the repository.
  static func links(in page: URL) throws -> [URL] {
    try String(contentsOf: page, encoding: .utf8).matches(of: /\]\(([\w.\/-]+)[#)]/).map {
      page.deletingLastPathComponent().appending(path: $0.1).standardized
    }
  }

  static func pages(in folder: String) throws -> [URL] {
    let folder = URL(filePath: "\(Peers.repository)/\(folder)").standardized
    return try FileManager.default.contentsOfDirectory(atPath: folder.path).filter { $0.hasSuffix(".md") }
      .map { folder.appending(path: $0) }
  }

  @Test(arguments: [".", "Docs", "Docs/Decisions", "Docs/Formats", "Docs/Testing", "Benchmarks"])
  func linksLeadSomewhere(folder: String) throws {
    for page in try Self.pages(in: folder) {
      for link in try Self.links(in: page) {
        #expect(FileManager.default.fileExists(atPath: link.path), "\(page.lastPathComponent) links \(link.path)")
      }
    }
  }

  @Test func theIndexListsEveryPage() throws {
    let listed = try Self.links(in: URL(filePath: Peers.repository + "/Docs/README.md")).map(\.path)
    #expect(try Self.pages(in: "Docs").filter { !listed.contains($0.path) }.map(\.lastPathComponent) == ["README.md"])
  }
}
