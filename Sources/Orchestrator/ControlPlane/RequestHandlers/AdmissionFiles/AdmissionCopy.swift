import Foundation
import KubeAPI
import Linux
import Primitives
import TextFiles

/// An admission file and all that it names, for the control-plane machines that have none of their own.
///
/// Such a machine writes each file below a folder, at its original path. Its API server reads them from there.
package struct AdmissionCopy: Codable, Equatable, Sendable {
  /// The absolute path of the `AdmissionConfiguration`.
  package let path: String
  /// The files that an API server reads only when it starts, by path.
  package let documents: [String: Data]
  /// Each `staticManifestsDir`, which must exist even if it is empty.
  private let folders: [String]
  /// The manifests and the webhooks' credentials, which a running API server reads again.
  private var files: [String: Data] = [:]

  /// Reads the files of a configuration that an API server runs with.
  package init(of configuration: AdmissionConfiguration, at path: String) throws {
    self.path = path
    documents = configuration.documents.mapValues { Data($0) }
    folders = configuration.folders.values.sorted()
    for folder in folders {
      for file in try ManifestFolder.read(folder).files { files[file.path] = Data(file.bytes) }
    }
    for kubeconfig in configuration.kubeconfigs.values {
      _ = try WebhookLogins(kubeconfig: kubeconfig) { path in
        let text: String = try TextFile.read(path, limit: ConfigurationField.Limits.fileBytes)
        files[path] = Data(text.utf8)
        return text
      }
    }
  }

  /// Refuses manifests that would keep an API server from starting.
  package func check(against configuration: AdmissionConfiguration) throws {
    for (plugin, folder) in configuration.folders {
      let own: [ManifestFolder.File] = files.keys.sorted().filter { Self.isManifest($0, in: folder) }
        .map { ManifestFolder.File(path: $0, bytes: Array(files[$0] ?? Data())) }
      _ = try StaticManifests(ManifestFolder(files: own), of: plugin)
    }
  }

  /// Makes the files below `root` equal to the copy. It writes nothing if they are, so that it works on a full disk.
  package func install(below root: String) throws {
    let all: [String: Data] = documents.merging(files) { $1 }
    if let outside: String = (Array(all.keys) + folders).first(where: Self.leavesRoot) {
      throw ConfigurationError("\(outside) is not a path below /")
    }
    try SecretFiles(directory: root).prepare()
    for folder in folders { try Disk.makeDirectories(root + folder, mode: 0o700) }
    for (path, content) in all where (try? Disk.read(root + path)) != Array(content) {
      let folder: String = root + path[..<(path.lastIndex(of: "/") ?? path.startIndex)]
      try Disk.makeDirectories(folder, mode: 0o700)
      try SecretFiles(directory: folder).write(Self.name(of: path), bytes: Array(content))
    }
    for folder in folders {
      let wanted: Set<String> = Set(all.keys.filter { Self.isManifest($0, in: folder) }.map(Self.name))
      for file in try ManifestFolder.read(root + folder).files where !wanted.contains(Self.name(of: file.path)) {
        try Disk.removeTree(file.path)
      }
    }
  }

  private static func name(of path: String) -> String { String(path.split(separator: "/").last ?? "") }

  private static func isManifest(_ path: String, in folder: String) -> Bool {
    path.split(separator: "/").dropLast() == folder.split(separator: "/")[...]
      && [".yaml", ".yml", ".json"].contains(where: path.lowercased().hasSuffix)
  }

  private static func leavesRoot(_ path: String) -> Bool {
    var depth: Int = 0
    for name in path.split(separator: "/") where name != "." {
      depth += name == ".." ? -1 : 1
      if depth < 0 { return true }
    }
    return !path.hasPrefix("/")
  }
}
