import Crypto
import Foundation
import ObjectStorage
import Primitives

/// The snapshots in one folder of a bucket.
public struct SnapshotBucket: Sendable {
  public struct Entry: Encodable, Sendable {
    public let name: String
    /// Its `s3://` URL.
    public let path: String
    public let size: UInt64
    /// When it was uploaded, in RFC 3339.
    public let created: String
  }

  let bucket: Bucket
  /// Empty, or ends with a slash.
  let folder: String
  /// The encryption key; nil if snapshots are stored unencrypted.
  let key: SnapshotKey?
  /// `s3://BUCKET/FOLDER/`.
  public let url: String

  public init(_ bucket: Bucket, named name: String, folder: String, key: SnapshotKey?) {
    self.bucket = bucket
    self.folder = folder
    self.key = key
    url = "s3://\(name)/\(folder)"
  }

  static let encryptedSuffix: String = ".enc"

  /// The suffix that is appended to a file's name to form the object's name.
  var suffix: String { key == nil ? "" : Self.encryptedSuffix }

  /// Oldest first.
  public func list(prefix: String = "") async throws -> [Entry] {
    do {
      return try await bucket.list(prefix: folder + prefix).map { object in
        let name: String = String(object.key.dropFirst(folder.count))
        return Entry(name: name, path: url + name, size: object.size, created: object.modified)
      }.sorted { ($0.created, $0.name) < ($1.created, $1.name) }
    } catch { throw StartFailure("cannot list \(url)", cause: error) }
  }

  /// Uploads a file, and reads it back as a restore would: older snapshots are deleted on the strength of this one.
  ///
  /// - Parameter uniqueName: a name that no other process uploads to; nil for the file's own.
  /// - Returns: the object's URL.
  public func upload(_ path: String, as uniqueName: String? = nil) async throws -> String {
    let name: String = uniqueName ?? URL(filePath: path).lastPathComponent + suffix
    let sent: SHA256.Digest
    do { sent = try await send(path, as: name) } catch {
      throw StartFailure("cannot upload \(url + name): \(StagingFolder.reason(error))").caused(by: error)
    }
    do {
      var stored: SHA256 = SHA256()
      try await download(name) { stored.update(data: $0) }
      guard stored.finalize() == sent else {
        throw StartFailure("its SHA-256 is not that of \(path): it is damaged, or another upload has replaced it")
      }
    } catch {
      // A copy that is known to be bad must not count as a backup, so delete it. Keep a copy that merely can't be
      // fetched, and one that may be another machine's upload under the same name.
      if error is StartFailure, uniqueName != nil { try? await delete(name) }
      throw StartFailure("cannot read \(url + name) back", cause: error)
    }
    return url + name
  }

  /// Hands the plain snapshot to `emit`.
  ///
  /// - Parameter name: the object's, or that of the file that was uploaded.
  /// - Throws: `StartFailure` for bad content, and other errors for a request that failed.
  public func download(_ name: String, emit: (Data) throws -> Void) async throws {
    var decoder: SnapshotDecoder = SnapshotDecoder(key: key)
    do { try await bucket.download(folder + name) { try decoder.receive($0, emit: emit) } } catch {
      guard Bucket.isMissing(error), !name.hasSuffix(suffix) else { throw error }
      return try await download(name + suffix, emit: emit)
    }
    try decoder.finish()
  }

  func delete(_ name: String) async throws {
    do { try await bucket.delete(folder + name) } catch {
      throw StartFailure("cannot remove \(url + name)", cause: error)
    }
  }

  func abortUploads(of series: SnapshotRetention) async throws {
    try await bucket.abortUploads(prefix: folder + series.prefix) { key in
      key.hasPrefix(folder) && series.time(of: String(key.dropFirst(folder.count))) != nil
    }
  }

  private func send(_ path: String, as name: String) async throws -> SHA256.Digest {
    let file: FileHandle = try FileHandle(forReadingFrom: URL(filePath: path))
    let size: Int = Int(try file.seekToEnd())
    try file.seek(toOffset: 0)
    return try await send(size: size, as: name) { try file.read(upToCount: $0) }
  }

  /// - Parameter read: returns so many more of the plain bytes, and fewer only at their end.
  /// - Returns: the digest of the plain bytes.
  func send(size: Int, as name: String, read: (Int) throws -> Data?) async throws -> SHA256.Digest {
    var cipher: SnapshotCipher? = try key.map { try SnapshotCipher(key: $0, plainBytes: size) }
    var header: [UInt8]? = cipher?.header
    var digest: SHA256 = SHA256()
    try await bucket.upload(folder + name, size: cipher?.sealedBytes ?? size) {
      if let header = header.take() { return Data(header) }
      guard let chunk = try read(SnapshotCipher.chunkBytes), !chunk.isEmpty else { return nil }
      digest.update(data: chunk)
      return try cipher?.seal(chunk) ?? chunk
    }
    return digest.finalize()
  }
}
