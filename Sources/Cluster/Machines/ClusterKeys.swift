import Crypto
import Diagnostics
import Foundation
import Linux
import Primitives

/// The files below `DATA/pki` that all control-plane machines of a cluster share. A machine makes every other
/// certificate from them, so they are what a joining machine gets and what a snapshot holds besides the store.
public struct ClusterKeys: Sendable, Equatable {
  public static let required: [String] = ["ca.crt", "ca.key", "sa.key"]
  public static let optional: [String] =
    ["front-proxy/ca.crt", "front-proxy/ca.key", "etcd/ca.crt", "etcd/ca.key", "admin.token", "encryption-config.yaml"]
    + RotatingKeys.addedNames

  /// Each file's text, by its path below `pki`.
  public let files: [String: String]

  /// Drops files that aren't cluster keys, because the names may come from a snapshot.
  public init(files: [String: String]) throws {
    if let missing = Self.required.first(where: { files[$0] == nil }) {
      throw StartFailure("the cluster's keys lack \(missing)")
    }
    self.files = files.filter { Self.required.contains($0.key) || Self.optional.contains($0.key) }
  }

  public init(dataDirectory: String) throws {
    let folder = SecretFiles(directory: dataDirectory + "/pki")
    var files: [String: String] = [:]
    do {
      for name in Self.required + Self.optional { files[name] = try folder.readOriginal(name) }
    } catch { throw StartFailure(cause: error) }
    if let missing = Self.required.first(where: { files[$0] == nil }) {
      let cause: String =
        files["ca.key"] == nil && files["sa.key"] == nil
        ? "this is not a control-plane data directory"
        : "copy it from another control-plane machine, or from the newest snapshot"
      throw StartFailure("\(dataDirectory)/pki/\(missing) is missing: \(cause)")
    }
    try self.init(files: files)
  }

  /// Reads the `pki` folder of kubeadm.
  ///
  /// - Parameter encryption: the path of its API server's `--encryption-provider-config`.
  public init(kubeadmFolder folder: String, encryption: String?) throws {
    var paths: [String: String] = Dictionary(uniqueKeysWithValues: Self.required.map { ($0, "\(folder)/\($0)") })
    for end in ["crt", "key"] where Disk.exists("\(folder)/front-proxy-ca.key") {
      paths["front-proxy/ca.\(end)"] = "\(folder)/front-proxy-ca.\(end)"
    }
    paths["encryption-config.yaml"] = encryption
    do { files = try paths.mapValues { String(decoding: try Disk.read($0), as: UTF8.self) } } catch {
      throw StartFailure("cannot read the cluster's keys", cause: error)
    }
  }

  public var adminToken: String? { files["admin.token"]?.split(whereSeparator: \.isWhitespace).first.map(String.init) }

  /// Identifies the keys that a machine can't take from the store, and reveals nothing about them.
  public var digest: String {
    let texts: [String] = ["ca.key", "sa.key", "etcd/ca.key", "front-proxy/ca.key", "admin.token"].map {
      files[$0] ?? ""
    }
    return SHA256.hash(data: Data(texts.joined().filter { !$0.isWhitespace }.utf8)).prefix(8)
      .map { GoText.hexadecimal(UInt64($0), digits: 2) }.joined()
  }

  /// Writes the files with mode 0600, each synced, over those that are there.
  public func write(dataDirectory: String) throws { try Self.write(files, dataDirectory: dataDirectory) }

  static func write(_ files: [String: String], dataDirectory: String) throws {
    do {
      for (name, text) in files {
        let path = URL(filePath: "\(dataDirectory)/pki/\(name)")
        let folder = SecretFiles(directory: path.deletingLastPathComponent().path)
        try folder.prepare()
        try folder.write(path.lastPathComponent, text)
      }
    } catch { throw StartFailure(cause: error) }
  }
}
