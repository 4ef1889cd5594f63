import ClusterSettings
import Foundation
import Primitives
import RequestHandlers
import _CryptoExtras

/// The flags that all API servers of a cluster follow.
struct AccessRecord: Codable, Equatable, Sendable {
  /// An RSA key that a rotation has replaced.
  struct FormerKey: Codable, Equatable, Sendable {
    var pem: String
    /// The ID of the token key that was retired with it. The tokens of both count equally long.
    var tokenKey: String
  }

  private enum CodingKeys: String, CodingKey {
    case flags, rsaKey, formerRSAKey
  }

  var flags: [String: AccessFlag] = [:]
  /// In PEM. It is made when RS256 is first asked for, and kept until a rotation, so that its tokens stay valid.
  var rsaKey: String?
  var formerRSAKey: FormerKey?
  /// The ID of the token key whose seal the stored record has; nil for the key with which this server signs.
  var sealedBy: String?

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
}

/// The ``AccessRecord`` in the store. `Docs/Internals/Formats/Cluster.md` has the format.
struct AccessSetting: ClusterSetting {
  enum Limits {
    /// The store takes requests of 1.5 MiB.
    static let bytes: Int = 1 << 20
  }

  /// Below `/registry/`, which the store of `martlet up` protects.
  let key: String = "/registry/accesssettings/cluster"
  private let keys: TokenKeyFile
  private let ownSeal: Seal

  /// - Parameter text: `sa.key`, which all control-plane machines and snapshots have.
  init(tokenKey text: String) throws {
    keys = TokenKeyFile(text)
    ownSeal = Seal(key: try keys.sealKey(), marker: TokenKeyFile.sealMarker)
  }

  func encode(_ record: AccessRecord) throws -> [UInt8] {
    let plain = try JSONEncoder().encode(record)
    guard plain.count <= Limits.bytes else { throw ConfigurationError("the access settings' files exceed 1 MiB") }
    return try (other(record.sealedBy).map(Self.seal) ?? ownSeal).encrypt(plain)
  }

  func decode(_ stored: [UInt8]) throws -> AccessRecord {
    if let plain = ownSeal.decrypt(stored) { return try JSONDecoder().decode(AccessRecord.self, from: plain) }
    for other in keys.others {
      guard let plain = Self.seal(of: other).decrypt(stored) else { continue }
      var record: AccessRecord = try JSONDecoder().decode(AccessRecord.self, from: plain)
      record.sealedBy = other.identifier
      return record
    }
    throw ConfigurationError(
      "\(key) can't be decrypted: restore the cluster's pki/sa.key, or discard the settings by --unset-access all")
  }

  // MARK: Rotation

  /// Moves a record from a retired token key to the current one. Whoever has the retired key has the record's RSA key
  /// too, so that is replaced as well.
  func renewing(_ old: AccessRecord) -> AccessRecord {
    guard let sealer = other(old.sealedBy), sealer.retirement != nil else { return old }
    var record: AccessRecord = old
    record.sealedBy = nil
    record.formerRSAKey = old.rsaKey.map { .init(pem: $0, tokenKey: sealer.identifier) }
    // All servers trust the token key already, and a restore keeps it.
    record.rsaKey = old.rsaKey != nil && keys.signsWithRSA ? keys.signer : nil
    return record
  }

  /// The record's RSA keys in PEM, without those that were dropped with their token key.
  func trustedRSAKeys(of record: AccessRecord) -> (current: String?, former: String?) {
    let isTrusted: Bool = record.sealedBy == nil || other(record.sealedBy)?.publicKey != nil
    let trustsFormer: Bool = isTrusted && other(record.formerRSAKey?.tokenKey)?.publicKey != nil
    return (isTrusted ? record.rsaKey : nil, trustsFormer ? record.formerRSAKey?.pem : nil)
  }

  private func other(_ identifier: String?) -> TokenKeyFile.Other? { keys.others.first { $0.identifier == identifier } }

  private static func seal(of other: TokenKeyFile.Other) -> Seal {
    Seal(key: other.sealKey, marker: TokenKeyFile.sealMarker)
  }
}
