import Foundation
import Primitives
import TestKit
import Testing

@testable import Machines

@Suite struct RestoreSwapTests {
  private let folder: TestFolder
  private let swap: RestoreSwap

  init() throws {
    folder = TestFolder()
    try FileManager.default.createDirectory(atPath: folder.path + "/staging", withIntermediateDirectories: true)
    for name in ["pki", "store", "kubeconfig", "staging/pki", "staging/machine.json", "staging/store"] {
      try (name.hasPrefix("staging") ? "new" : "old").write(
        toFile: "\(folder.path)/\(name)", atomically: false, encoding: .utf8)
    }
    swap = try RestoreSwap(in: folder.path, new: ["pki", "machine.json", "store"], outdated: ["kubeconfig", "absent"])
    try swap.commit(from: folder.path + "/staging", in: folder.path)
  }

  private func contents() throws -> [String: String] {
    var texts: [String: String] = [:]
    for path in try FileManager.default.subpathsOfDirectory(atPath: folder.path) {
      texts[path] = try? String(contentsOfFile: "\(folder.path)/\(path)", encoding: .utf8)
    }
    return texts
  }

  @Test(arguments: 0...6) func `the next start finishes a restore that was cut after any rename`(done: Int) throws {
    try FileManager.default.createDirectory(atPath: "\(folder.path)/\(swap.aside)", withIntermediateDirectories: true)
    let renames =
      ["store", "pki", "kubeconfig"].map { ($0, "\(swap.aside)/\($0)") }
      + ["pki", "machine.json", "store"].map { (".martlet-restoring/\($0)", $0) }
    for (from, to) in renames.prefix(done) { #expect(rename("\(folder.path)/\(from)", "\(folder.path)/\(to)") == 0) }
    for _ in 0..<2 { try RestoreSwap.resume(in: folder.path) }
    let expected = [
      "pki": "new", "machine.json": "new", "store": "new", "\(swap.aside)/store": "old", "\(swap.aside)/pki": "old",
      "\(swap.aside)/kubeconfig": "old",
    ]
    #expect(try contents() == expected)
  }

  @Test func `a restore that can't be finished is undone`() throws {
    // A file can't take the place of a folder.
    try FileManager.default.createDirectory(atPath: folder.path + "/machine.json", withIntermediateDirectories: true)
    #expect(throws: StartFailure.self) { try RestoreSwap.resume(in: folder.path) }
    try RestoreSwap.resume(in: folder.path)
    #expect(try contents() == ["pki": "old", "store": "old", "kubeconfig": "old"])
  }
}
