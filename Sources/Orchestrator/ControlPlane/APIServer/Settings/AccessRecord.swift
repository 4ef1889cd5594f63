import ClusterSettings
import Foundation
import Primitives
import RequestHandlers
import SwiftASN1
import _CryptoExtras

/// The flags that all API servers of a cluster follow.
struct AccessRecord: Codable, Equatable, Sendable {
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
}

/// The ``AccessRecord`` in the store. `Docs/Internals/Formats/Cluster.md` has the format.
struct AccessSetting: ClusterSetting {
  enum Limits {
    /// The store takes requests of 1.5 MiB.
    static let bytes: Int = 1 << 20
  }

  private static let marker: String = "martlet:access:v1:"

  /// Below `/registry/`, which the store of `martlet up` protects.
  let key: String = "/registry/accesssettings/cluster"
  private let seal: Seal

  /// - Parameter pem: `sa.key`, which all control-plane machines and snapshots have, and which outlives a CA rotation.
  init(tokenKey pem: String) throws {
    let blocks = try PEMDocument.parseMultiple(pemString: pem)
    guard let key = blocks.first(where: { $0.discriminator.hasSuffix("PRIVATE KEY") }) else {
      throw PKIError("pki/sa.key has no private key")
    }
    seal = Seal(derivedFrom: key.derBytes, info: Self.marker, marker: Self.marker)
  }

  func encode(_ record: AccessRecord) throws -> [UInt8] {
    let plain = try JSONEncoder().encode(record)
    guard plain.count <= Limits.bytes else { throw ConfigurationError("the access settings' files exceed 1 MiB") }
    return try seal.encrypt(plain)
  }

  func decode(_ stored: [UInt8]) throws -> AccessRecord {
    guard let plain = seal.decrypt(stored) else {
      throw ConfigurationError(
        "\(key) can't be decrypted: restore the cluster's pki/sa.key, or discard the settings by --unset-access all")
    }
    return try JSONDecoder().decode(AccessRecord.self, from: plain)
  }
}
