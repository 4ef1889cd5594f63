import Foundation
import TestKit

/// The targets that `Package.swift` declares. Its text is read as `swift format` lays it out.
struct Manifest {
  struct Target {
    var name: String
    /// Relative to the root of the repository.
    var path: String
    /// Modules of this package and of others.
    var dependencies: Set<String>

    /// The target's folder under `Sources`, such as `Store` for a target in `Sources/Store`; nil outside `Sources`.
    var folder: String? {
      let parts = path.split(separator: "/").map(String.init)
      return parts.first == "Sources" ? parts[1] : nil
    }

    /// Every Swift file of the target.
    func files() throws -> [(name: String, text: String)] {
      let root = URL(fileURLWithPath: Peers.repository + "/" + path).resolvingSymlinksInPath()
      let files = FileManager.default.enumerator(at: root, includingPropertiesForKeys: nil)?.compactMap { $0 as? URL }
      return try (files ?? []).filter { $0.pathExtension == "swift" }.map {
        ("\(name)/\($0.lastPathComponent)", try String(contentsOf: $0, encoding: .utf8))
      }
    }
  }

  let targets: [String: Target]

  static let ours: Manifest = {
    do {
      return Manifest(try String(contentsOfFile: Peers.repository + "/Package.swift", encoding: .utf8))
    } catch {
      fatalError("there is no manifest: \(error)")
    }
  }()

  init(_ text: String) {
    var targets: [String: Target] = [:]
    for folder in text.matches(of: /(?s)\nfolder\("([^"]+)"\) \{(.*?)\n\}/) {
      // `library("Raft", core).uses("Primitives")`
      for call in folder.2.split(separator: /\n  \w+\("/) {
        let name = String(call.prefix { $0 != "\"" })
        let path = String(folder.1) + "/" + (call.firstMatch(of: /in: "([^"]+)"/)?.1 ?? name[...])
        let dependencies = call.matches(of: /\.uses\("([^"]+)"/).flatMap { $0.1.components(separatedBy: " ") }
        targets[name] = Target(name: name, path: path, dependencies: Set(dependencies))
      }
    }
    self.targets = targets
  }
}
