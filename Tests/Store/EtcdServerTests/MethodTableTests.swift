import Foundation
import TestKit
import Testing

@testable import EtcdServer

/// The calls that the protocol files declare, the server has, and `Docs/Reference/EtcdCompatibility.md` lists, are the same.
@Suite struct MethodTableTests {
  static let root = URL(fileURLWithPath: Peers.repository)

  /// Every `rpc` of the `.proto` files, as the path of its calls.
  static func declared() throws -> Set<String> {
    let folder = root.appendingPathComponent("Sources/Shared/EtcdProto/Protos")
    var paths: Set<String> = []
    for file in try FileManager.default.contentsOfDirectory(
      at: folder, includingPropertiesForKeys: nil)
    where file.pathExtension == "proto" {
      var package = ""
      var service = ""
      for line in try String(contentsOf: file, encoding: .utf8).split(separator: "\n") {
        let words = line.split(whereSeparator: { " ;({".contains($0) })
        guard words.count > 1 else { continue }
        switch words[0] {
        case "package": package = String(words[1])
        case "service": service = String(words[1])
        case "rpc": paths.insert("/\(package).\(service)/\(words[1])")
        default: break
        }
      }
    }
    return paths
  }

  @Test("The server has every call that the protocol files declare, and no other")
  func calls() throws {
    let declared = try Self.declared()
    #expect(declared.count == 52)
    #expect(Set(EtcdMethod.allCases.map(\.path)) == declared)
  }

  @Test("The documents list every call")
  func documents() throws {
    let text = try String(
      contentsOf: Self.root.appendingPathComponent("Docs/Reference/EtcdCompatibility.md"), encoding: .utf8)
    let listed = text.split(separator: "\n").filter { $0.hasPrefix("| `/") }.flatMap { line in
      line.split(separator: "`").filter { $0.hasPrefix("/") }.map(String.init)
    }
    #expect(listed.count == Set(listed).count)
    #expect(Set(listed) == (try Self.declared()))
  }
}
