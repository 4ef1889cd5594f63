import Glibc
import Images
import KubeAPI
import Linux

/// `cri.json` in the runtime's directory, which names the daemon that runs the node's pods. If the file is absent, the
/// embedded runtime runs them.
///
/// Cleanup and a change of runtime rely on this file, not on command-line flags.
public struct CRIRegistration: Sendable, Equatable {
  public var socket: String
  /// The name and version that the daemon last reported.
  var name: String = "cri"
  var version: String = "unknown"
  /// What ``BridgePlugin`` has written into the daemon's directories.
  var networkFiles: [String] = []

  init(socket: String) { self.socket = socket }

  public init?(in root: String) throws {
    let path = Self.path(root)
    guard try Disk.isPresent(path) else { return nil }
    guard let value = try? Disk.readJSON(path), let socket = value["socket"].string else {
      throw RuntimeError(.system, "cannot read the container runtime's socket from \(path)")
    }
    self.socket = socket
    name = value["name"].string ?? name
    version = value["version"].string ?? version
    networkFiles = value["networkFiles"].strings
  }

  private static func path(_ root: String) -> String { root + "/cri.json" }

  func write(in root: String) throws {
    guard try CRIRegistration(in: root) != self else { return }
    let value: Value = [
      "socket": Value(socket), "name": Value(name), "version": Value(version), "networkFiles": Value(networkFiles),
    ]
    try Disk.write(value, to: Self.path(root))
  }

  public static func remove(in root: String) { unlink(path(root)) }
}

extension RuntimeSettings {
  /// The sandboxes that either runtime has not cleaned up yet. Needs neither of them.
  public func unfinishedSandboxes() throws -> [(podUID: String, isRunning: Bool)] {
    try Disk.list(root + "/sandboxes").compactMap { name in
      let directory = "\(root)/sandboxes/\(name)"
      guard [SandboxFiles.shim(directory), SandboxFiles.request(directory)].contains(where: Disk.mayExist),
        let uid = try Disk.readRecord(SandboxFiles.record(directory))?["uid"].string
      else { return nil }
      let files = [SandboxFiles.shim(directory), SandboxFiles.holder(directory), SandboxFiles.process(directory)]
        .filter(Disk.exists)
      return (uid, files.isEmpty || files.contains { ProcessIdentity(file: $0)?.isAlive == true })
    }
  }
}
