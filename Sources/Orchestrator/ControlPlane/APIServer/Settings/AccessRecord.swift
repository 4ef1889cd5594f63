import Crypto
import Foundation
import Primitives
import SwiftASN1
import _CryptoExtras

/// The cluster's access settings in the store. `Docs/Authentication.md` has the format.
struct AccessRecord: Codable, Equatable, Sendable {
  enum Limits {
    /// The store takes requests of 1.5 MiB.
    static let bytes: Int = 1 << 20
  }

  /// Below `/registry/`, which the store of `martlet up` protects.
  static let key: String = "/registry/accesssettings/cluster"
  private static let marker: [UInt8] = Array("martlet:access:v1:".utf8)

  var flags: [String: AccessFlag] = [:]
  /// In PEM. It is made when RS256 is first asked for, and then kept, so that its tokens stay valid.
  var rsaKey: String?

  /// Replaces the groups of which `given` has a flag, and removes those that it unsets.
  mutating func take(_ given: [String: AccessFlag]) throws {
    let unset = Self.unset(by: given)
    let replaced = given.keys.compactMap(AccessGroup.init(flag:)) + unset.compactMap(AccessGroup.init(rawValue:))
    flags = flags.filter { !unset.contains("all") && AccessGroup(flag: $0.key).map(replaced.contains) != true }
    flags.merge(given) { $1 }
    flags[AccessReader.unsetFlag] = nil
    if rsaKey == nil, flags[AccessReader.algorithmFlag]?.values.last == "RS256" {
      rsaKey = try _RSA.Signing.PrivateKey(keySize: .bits2048).pemRepresentation
    }
  }

  static func unset(by given: [String: AccessFlag]) -> [String] {
    given[AccessReader.unsetFlag]?.values.flatMap(\.commaSeparated) ?? []
  }

  // MARK: Sealing

  /// From `sa.key`, which all control-plane machines and all snapshots have, and which outlives a rotation of the CA.
  static func secret(tokenKey pem: String) throws -> [UInt8] {
    let blocks = try PEMDocument.parseMultiple(pemString: pem)
    guard let key = blocks.first(where: { $0.discriminator.hasSuffix("PRIVATE KEY") }) else {
      throw PKIError("pki/sa.key has no private key")
    }
    let material = SymmetricKey(data: key.derBytes)
    return HKDF<SHA256>.deriveKey(inputKeyMaterial: material, info: marker, outputByteCount: 32)
      .withUnsafeBytes { Array($0) }
  }

  func sealed(with secret: [UInt8]) throws -> [UInt8] {
    let plain = try JSONEncoder().encode(self)
    guard plain.count <= Limits.bytes else { throw ConfigurationError("the access settings' files exceed 1 MiB") }
    let box = try AES.GCM.seal(plain, using: SymmetricKey(data: secret))
    return Self.marker + Array(box.nonce) + Array(box.ciphertext) + Array(box.tag)
  }

  /// - Parameter stored: nil where the store has no record.
  static func open(_ stored: [UInt8]?, with secret: [UInt8]) throws -> AccessRecord {
    guard let stored else { return AccessRecord() }
    guard stored.starts(with: marker), let box = try? AES.GCM.SealedBox(combined: Data(stored.dropFirst(marker.count))),
      let plain = try? AES.GCM.open(box, using: SymmetricKey(data: secret))
    else {
      throw ConfigurationError(
        "\(key) can't be decrypted: restore the cluster's pki/sa.key, or discard the settings by --unset-access all")
    }
    return try JSONDecoder().decode(AccessRecord.self, from: plain)
  }
}
