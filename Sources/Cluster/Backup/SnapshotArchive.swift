import ClusterPlan
import Crypto
import Diagnostics
import Foundation
import KubeAPI
import LargeFiles
import Linux
import Machines
import Primitives

/// A cluster's backup in one file: a plain tar archive of a manifest, the cluster's keys and the store's snapshot.
/// `Docs/Internals/Formats/Cluster.md` describes the format.
///
/// The system's `tar` packs it and reads single members to a pipe. No name out of an archive ever becomes a path.
public struct SnapshotArchive {
  /// The first file in the archive.
  public struct Manifest: Codable {
    var format = 1
    /// RFC 3339.
    public var created: String
    var machine: String
    var martlet = Version.martlet
    public var revision: Int64
    var storeBytes: Int64
    /// Nil in the snapshot of an earlier release.
    var network: ClusterNetwork?
    /// The hexadecimal SHA-256 of every other file in the archive, by file name.
    var sha256: [String: String] = [:]
  }

  static let manifestName = "martlet-snapshot.json"
  static let storeName = "store.db"
  /// The maximum size of the manifest or of a key file.
  private static let mostTextBytes = 1 << 20
  private static let tar = SystemProgram("tar")

  /// An absolute path: in a relative one, `tar` would read the text before a colon as a host name.
  public let path: String
  public let manifest: Manifest

  /// Packs a folder that holds the store's snapshot as `storeName`, and syncs the archive.
  static func pack(folder: String, keys: ClusterKeys, manifest: Manifest, to path: String) throws {
    var manifest = manifest
    try keys.write(dataDirectory: folder)
    for (name, text) in keys.files { manifest.sha256["pki/" + name] = hexadecimal(SHA256.hash(data: Data(text.utf8))) }
    var digest = SHA256()
    let store = try FileHandle(forReadingFrom: URL(filePath: "\(folder)/\(storeName)"))
    while let piece = try store.read(upToCount: 1 << 20), !piece.isEmpty { digest.update(data: piece) }
    manifest.sha256[storeName] = hexadecimal(digest.finalize())
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    try encoder.encode(manifest).write(to: URL(filePath: "\(folder)/\(manifestName)"))
    try write(path) { append in
      try tar.run(["-cf", "-", "-C", folder, manifestName] + manifest.sha256.keys.sorted(), receive: append)
    }
  }

  /// Recognizes a store snapshot by the magic number in the first page of a bbolt database.
  public static func isStoreSnapshot(_ path: String) throws -> Bool {
    let front = try FileHandle(forReadingFrom: URL(filePath: path)).read(upToCount: 20) ?? Data()
    guard !front.isEmpty else { throw StartFailure("\(path) is not a snapshot: it is empty") }
    return Array(front.dropFirst(16)) == [0xED, 0xDA, 0x0C, 0xED]
  }

  /// Reads the manifest.
  public init(path: String) throws {
    self.path = path
    // Read only the first file, so that a truncated snapshot can be distinguished from an unrelated archive.
    let arguments = ["-xOf", path, "--occurrence=1", Self.manifestName]
    let text: Data
    do { text = try Self.tar.output(arguments, mostBytes: Self.mostTextBytes) } catch let said as SystemProgram.Failure
    {
      throw StartFailure("\(path) is not a snapshot of a cluster, or its beginning is damaged (\(said))").caused(
        by: said)
    }
    if let format = (try? Value(json: Array(text)))?["format"].integer, format > 1 {
      throw StartFailure("\(path) has format \(format), which a newer release wrote; use that release")
    }
    guard let manifest = try? JSONDecoder().decode(Manifest.self, from: text), manifest.format == 1 else {
      throw StartFailure("\(path) is damaged: \(Self.manifestName) can't be read; use another snapshot")
    }
    self.manifest = manifest
  }

  /// Checks every member against the manifest, and writes nothing. O(file).
  ///
  /// - Returns: the keys.
  @discardableResult
  public func verify() throws -> ClusterKeys {
    let keys: ClusterKeys = try keys()
    try read(Self.storeName, mostBytes: manifest.storeBytes) { _ in }
    return keys
  }

  /// Reads the keys alone, and checks them against the manifest.
  public func keys() throws -> ClusterKeys {
    let names = (ClusterKeys.required + ClusterKeys.optional).filter { manifest.sha256["pki/" + $0] != nil }
    // Refuse unknown files: a skipped key would only be noticed when the cluster can't read its own data.
    let known = Set(names.map { "pki/" + $0 } + [Self.storeName])
    if let unknown = manifest.sha256.keys.first(where: { !known.contains($0) }) {
      throw damaged("its manifest names \(GoText.quoted(unknown)), which this release does not know")
    }
    var files: [String: String] = [:]
    for name in names {
      var text = Data()
      try read("pki/" + name, mostBytes: Int64(Self.mostTextBytes)) { text += $0 }
      files[name] = String(decoding: text, as: UTF8.self)
    }
    do { return try ClusterKeys(files: files) } catch { throw damaged("\(error)").caused(by: error) }
  }

  /// Writes the store's snapshot to a new file.
  public func extractStore(to target: String) throws {
    try Self.write(target) { append in try read(Self.storeName, mostBytes: manifest.storeBytes, receive: append) }
  }

  private func read(_ member: String, mostBytes: Int64, receive: (Data) throws -> Void) throws {
    var digest = SHA256()
    var count: Int64 = 0
    do {
      try Self.tar.run(["-xOf", path, "--occurrence=1", member]) { piece in
        count += Int64(piece.count)
        guard count <= mostBytes else { throw damaged("\(member) has more than \(mostBytes) bytes") }
        digest.update(data: piece)
        try receive(piece)
      }
    } catch let said as SystemProgram.Failure {
      throw damaged("\(member) is truncated or missing (\(said))").caused(by: said)
    }
    guard Self.hexadecimal(digest.finalize()) == manifest.sha256[member] else {
      throw damaged("the SHA-256 of \(member) does not match")
    }
  }

  private func damaged(_ how: String) -> StartFailure {
    StartFailure("\(path) is damaged: \(how); use another snapshot")
  }

  /// Makes a file of mode 0600, lets `fill` append to it, and syncs it.
  private static func write(_ path: String, fill: (_ append: (Data) throws -> Void) throws -> Void) throws {
    let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw StartFailure("cannot write \(path): \(errorText(errno))") }
    let file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    var sync: GradualSync = GradualSync(descriptor: descriptor)
    try fill { bytes in
      try file.write(contentsOf: bytes)
      guard sync.wrote(bytes.count) else { throw StartFailure("cannot sync \(path): \(errorText(errno))") }
    }
    try file.synchronize()
  }

  private static func hexadecimal(_ digest: SHA256.Digest) -> String {
    digest.map { GoText.hexadecimal(UInt64($0), digits: 2) }.joined()
  }
}
