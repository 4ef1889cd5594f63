import Diagnostics
import Foundation
import Primitives
import SnapshotStorage
import StoreMember

/// What the snapshot commands of the store and of the cluster share.
extension S3Flags {
  /// The archive in the bucket, or else the one in `directory`.
  public func archive(orIn directory: String?) async throws -> ArchiveSource {
    if try isOn() { return try await ArchiveSource(bucket: open()) }
    guard let directory else { throw UsageFailure("name the archive with --dir, or its bucket with --etcd-s3") }
    return try ArchiveSource(directory: directory)
  }

  /// Lists the snapshots in the bucket. A table is followed by the archive's spans.
  public func printList(format: String) async throws {
    guard ["table", "json"].contains(format) else {
      throw UsageFailure("the format must be table or json, not '\(format)'")
    }
    guard try isOn() else { throw UsageFailure("name a bucket with --etcd-s3 and --etcd-s3-bucket") }
    let bucket: SnapshotBucket = try open()
    let entries: [SnapshotBucket.Entry] = try await bucket.list()
    if format == "json" {
      let encoder: JSONEncoder = JSONEncoder()
      encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
      return CtlOutput.line(String(decoding: try encoder.encode(entries), as: UTF8.self))
    }
    if entries.isEmpty { CtlOutput.complain("No snapshots in \(bucket.url).") }
    let rows: [[String]] = entries.map { [$0.created, GoText.size($0.size), $0.name].map(LogLines.escaped) }
    if !rows.isEmpty { CtlOutput.line(TextTable(titles: ["created", "size", "name"], rows: rows).text) }
    try await ArchiveSource(bucket: bucket).printSpans(asJSON: false)
  }

  /// Calls `body` with the path of a plain snapshot, which is downloaded and decrypted first where it must be.
  ///
  /// - Parameters:
  ///   - snapshot: a path; with `--etcd-s3`, a name in the folder or an `s3://` URL.
  ///   - scratch: holds the temporary copy.
  public func withPlainFile<Outcome>(_ snapshot: String, in scratch: Scratch, _ body: (String) async throws -> Outcome)
    async throws -> Outcome
  {
    var (flags, name): (S3Flags, String) = (self, snapshot)
    if let url = snapshot.wholeMatch(of: #/s3://([^/]+)/(.*)/#) {
      guard etcdS3 else { throw UsageFailure("\(snapshot) needs --etcd-s3") }
      (flags.etcdS3Bucket, flags.etcdS3Folder, name) = (String(url.1), nil, String(url.2))
    } else if !etcdS3 {
      // These two also apply to a file.
      (flags.etcdS3EncryptionKeyFile, flags.etcdS3Unencrypted) = (nil, false)
    }
    let bucket: SnapshotBucket? = try flags.isOn() ? flags.open() : nil
    if bucket == nil, etcdS3EncryptionKeyFile == nil, !SnapshotDecoder.isEncrypted(name) { return try await body(name) }
    guard !name.isEmpty, !name.hasSuffix("/") else { throw UsageFailure("'\(snapshot)' names no snapshot") }

    let origin: String = (bucket?.url ?? "") + name
    let staging: StagingFolder = try StagingFolder(in: scratch.path)
    defer { staging.remove() }
    let (path, file): (String, FileHandle) = try staging.createFile("snapshot")
    func write(_ piece: Data) throws {
      try scratch.checkRoom(for: piece.count)
      try file.write(contentsOf: piece)
    }
    do {
      if let bucket {
        try await bucket.download(name, emit: write)
      } else {
        try SnapshotDecoder.decode(file: name, key: key(), emit: write)
      }
    } catch let error as CocoaError {
      throw StartFailure("cannot copy \(origin) to \(scratch.path): \(StagingFolder.reason(error))").caused(by: error)
    } catch { throw StartFailure("cannot read \(origin)", cause: error) }
    do { return try await body(path) } catch let failure as StartFailure {
      // The copy's name means nothing to the user.
      throw StartFailure(failure.description.replacing(path, with: origin)).caused(by: failure)
    }
  }
}
