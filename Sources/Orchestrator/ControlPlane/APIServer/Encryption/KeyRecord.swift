import Crypto
import Foundation

/// The store's copy of the encryption configuration, sealed with a key that only control-plane machines can derive.
///
/// `Docs/Encryption.md` has the format.
struct KeyRecord: Sendable {
  /// One version of the configuration.
  struct Content: Sendable {
    /// Grows with every change, so that a machine can tell a newer record from one out of a backup.
    let generation: UInt64
    let file: [UInt8]
    let configuration: EncryptionConfiguration

    var version: KeyFolder.Version { KeyFolder.Version(generation: generation, hash: configuration.hash) }
  }

  private static let marker: [UInt8] = Array("martlet:keys:v1:".utf8)

  /// The key in the store. It depends on the CA: a server with another CA could not open the record.
  let key: [UInt8]
  private let secret: [UInt8]

  init(_ pki: ClusterPKI) throws {
    secret = try pki.derivedSecret(for: "martlet encryption configuration")
    let name = SHA256.hash(data: secret).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    key = Array("/registry/encryptionkeys/\(String(name, radix: 16))".utf8)
  }

  func seal(_ content: Content) throws -> [UInt8] {
    let plain = withUnsafeBytes(of: content.generation.bigEndian) { Array($0) } + content.file
    let box = try AES.GCM.seal(plain, using: SymmetricKey(data: secret), authenticating: Self.marker + key)
    return Self.marker + Array(box.nonce) + Array(box.ciphertext) + Array(box.tag)
  }

  func open(_ stored: [UInt8]) throws(ConfigurationError) -> Content {
    guard stored.starts(with: Self.marker),
      let box = try? AES.GCM.SealedBox(combined: Data(stored.dropFirst(Self.marker.count))),
      let plain = try? AES.GCM.open(box, using: SymmetricKey(data: secret), authenticating: Self.marker + key),
      plain.count >= 8
    else { throw ConfigurationError("the record is corrupt or from a newer release") }
    let file = Array(plain.dropFirst(8))
    return Content(
      generation: plain.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }, file: file,
      configuration: try EncryptionConfiguration(file: file))
  }
}
