import ClusterSettings
import Crypto
import Foundation

/// The store's copy of the encryption configuration, sealed with a key that only control-plane machines can derive.
///
/// `Docs/Internals/Formats/Cluster.md` has the format.
package struct KeyRecord: ClusterSetting {
  /// One version of the configuration.
  package struct Content: Sendable {
    /// Increases with every change, so that a machine can distinguish a newer record from one restored from a backup.
    let generation: UInt64
    let file: [UInt8]
    let configuration: EncryptionConfiguration

    var version: KeyFolder.Version { KeyFolder.Version(generation: generation, hash: configuration.hash) }
  }

  private static let marker: String = "martlet:keys:v1:"

  /// The key in the store. It depends on the CA: a server with another CA could not open the record.
  package let key: String
  /// `key` as bytes, for the condition in each write of a Secret.
  let keyBytes: [UInt8]
  private let seal: Seal

  package init(_ pki: ClusterPKI) throws {
    let secret: [UInt8] = try pki.derivedSecret(for: "martlet encryption configuration")
    let name = SHA256.hash(data: secret).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    key = "/registry/encryptionkeys/\(String(name, radix: 16))"
    keyBytes = Array(key.utf8)
    seal = Seal(key: secret, marker: Self.marker, associatedData: Self.marker + key)
  }

  package func encode(_ content: Content) throws -> [UInt8] {
    try seal.encrypt(withUnsafeBytes(of: content.generation.bigEndian) { Array($0) } + content.file)
  }

  package func decode(_ stored: [UInt8]) throws(ConfigurationError) -> Content {
    guard let plain = seal.decrypt(stored), plain.count >= 8
    else { throw ConfigurationError("the record is corrupt or from a newer release") }
    let file = Array(plain.dropFirst(8))
    return Content(
      generation: plain.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }, file: file,
      configuration: try EncryptionConfiguration(file: file))
  }
}
