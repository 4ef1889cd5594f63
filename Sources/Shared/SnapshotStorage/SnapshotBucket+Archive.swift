import Foundation
import ObjectStorage
import Primitives

/// The many small objects of an archive of changes. Names are relative to the bucket's folder.
extension SnapshotBucket {
  /// Ends the name of each object of an archive. It names the key, so that a writer with a new key starts with a
  /// snapshot, instead of adding to files that this key can't read.
  public var archiveSuffix: String {
    key.map { "." + $0.id.map { String($0, radix: 16) }.joined() + Self.encryptedSuffix } ?? ""
  }

  /// An object's name without the `archiveSuffix` of whichever key.
  public static func withoutArchiveSuffix(_ name: String) -> String {
    guard name.hasSuffix(encryptedSuffix), let dot = name.dropLast(encryptedSuffix.count).lastIndex(of: ".") else {
      return name
    }
    return String(name[..<dot])
  }

  public func folders(in subfolder: String) async throws -> [String] {
    do { return try await bucket.folders(below: folder + subfolder) } catch {
      throw StartFailure("cannot list \(url + subfolder)", cause: error)
    }
  }

  /// - Returns: names without `subfolder`.
  public func objects(in subfolder: String, after start: String?) async throws -> [(name: String, size: UInt64)] {
    let prefix: String = folder + subfolder
    do {
      return try await bucket.list(prefix: prefix, after: start.map { prefix + $0 }).map {
        (String($0.key.dropFirst(prefix.count)), $0.size)
      }
    } catch { throw StartFailure("cannot list \(url + subfolder)", cause: error) }
  }

  /// Uploads bytes without reading them back, which would double the requests. The server checks their SHA-256.
  public func put(_ bytes: [UInt8], as name: String) async throws {
    var rest: Data = Data(bytes)
    do {
      _ = try await send(size: bytes.count, as: name) { count in
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
      }
    } catch { throw StartFailure("cannot upload \(url + name)", cause: error) }
  }

  public func delete(_ names: [String]) async throws {
    do { try await bucket.delete(names.map { folder + $0 }) } catch {
      throw StartFailure("cannot remove old files from \(url)", cause: error)
    }
  }

  /// Frees the parts of uploads that processes have left behind.
  public func abortUploads(in subfolder: String, where isOwn: (String) -> Bool) async throws {
    try await bucket.abortUploads(prefix: folder + subfolder, where: isOwn)
  }

  public static func isMissing(_ error: any Error) -> Bool { Bucket.isMissing(error) }

  public static func isInColdStorage(_ error: any Error) -> Bool { Bucket.isInColdStorage(error) }
}
