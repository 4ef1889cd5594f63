import RequestHandlers

/// Files of one machine's API servers, without which the cluster's other API servers must not run.
package protocol CopiedSetting: Codable, Equatable, Sendable {
  /// The word that names the files in the store, in the data directory and in messages.
  static var name: String { get }
  /// The API server's flag by which a machine has files of its own. An empty value removes the cluster's copy.
  static var flag: String { get }

  /// Makes the files below `root` equal to the copy. It writes nothing if they are, so that it works on a full disk.
  func install(below root: String) throws

  /// The flags with which an API server uses the installed files.
  ///
  /// - Parameter log: the path of that server's log, without its ending.
  func arguments(below root: String, log: String) -> [String]

  /// Whether an API server that was started with `former` can take this copy while it runs.
  func canReplace(_ former: Self) -> Bool
}

extension AdmissionCopy: CopiedSetting {
  package static let name: String = "admission"
  package static let flag: String = "--admission-control-config-file"

  package func arguments(below root: String, log: String) -> [String] {
    [Self.flag, path, "--admission-file-root", root]
  }

  package func canReplace(_ former: AdmissionCopy) -> Bool { path == former.path && documents == former.documents }
}
