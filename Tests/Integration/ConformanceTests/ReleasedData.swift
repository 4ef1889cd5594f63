import Foundation
import TestKit
import Testing

/// What one released build stored, and what clients read there: a folder of `Tests/Released`.
///
/// Each format version has one. `Scripts/prepare/make-released-data` makes the next.
struct ReleasedData: CustomTestStringConvertible, Sendable {
  let folder: String
  var path: String { "\(Peers.repository)/Tests/Released/\(folder)" }

  /// The folder is named after the commit that wrote it.
  var testDescription: String { folder }

  /// Listed here, so that a folder that is missing fails its tests.
  static let all = ["b8cd417", "60a92ad", "1c59386", "235df7b", "b8b45b3", "b1309c0", "321fb03", "2c2186b"].map(
    ReleasedData.init)
  /// Those with `backup.tar.gz`.
  static let withBackup = all.dropFirst()
  /// Those with `s3`: encrypted snapshots, as they lay in a bucket.
  static let withUploads: [ReleasedData] = [ReleasedData(folder: "235df7b")]
  /// Those with `archive.tar.xz`: a control plane's archive of changes.
  static let withArchive: [ReleasedData] = [ReleasedData(folder: "7ad802b")]
  /// Stores that moved in from a running etcd. They have no control plane.
  static let moved = all.dropFirst(2).map { ReleasedData(folder: "\($0.folder)/moved") }

  /// The arguments of a restore from an object of `s3`.
  func upload(_ name: String) -> [String] { ["\(path)/s3/\(name)", "--etcd-s3-encryption-key-file=\(path)/s3/key"] }

  /// Unpacks an archive to a new folder.
  func unpack(_ archive: String) throws -> TestFolder {
    let folder = TestFolder()
    let outcome = try Program(path: "/bin/tar").run(
      ["--sparse", "-xJf", "\(path)/\(archive)", "-C", folder.path], seconds: 120)
    guard outcome.status == 0 else { throw ProgramError("\(archive): \(outcome.errors)") }
    return folder
  }

  func read(_ file: String) throws -> Data {
    try Data(contentsOf: URL(fileURLWithPath: "\(path)/\(file)"))
  }
}
