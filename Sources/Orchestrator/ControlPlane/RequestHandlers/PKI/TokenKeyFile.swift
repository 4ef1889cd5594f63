import Crypto
import Foundation
import SwiftASN1
import TextFiles
import _CryptoExtras

/// The text of `pki/sa.key`: the key that signs service account tokens, and what a rotation keeps of other keys.
///
/// # The problem
///
/// Every snapshot holds this key, so `martlet certificate rotate-ca` must replace it. Servers that are one step apart
/// must accept each other's tokens. The key also seals the cluster's access settings, and a restore may bring back
/// settings that any earlier key has sealed.
///
/// # The design
///
/// The file has one private key. For each other key it has a comment line with the secret that opens that key's seal,
/// and the public key for as long as that key's tokens count. No program can take a retired key for a trusted one.
///
/// ```
/// step    signs   also trusted   seals that open
/// renew   old     new            old, new
/// trust   new     old            old, new
/// drop    new                    old, new
/// ```
///
/// `Docs/Internals/Formats/Cluster.md` has the format.
public struct TokenKeyFile: Sendable, Equatable {
  /// A key that doesn't sign.
  package struct Other: Sendable, Equatable {
    /// The key ID, as in the header of its tokens.
    package let identifier: String
    package let sealKey: [UInt8]
    /// When the key stopped signing, in seconds since 1970; nil for a key that has yet to sign.
    package let retirement: Int64?
    /// In PEM; nil once the key's tokens are refused.
    package var publicKey: String?
  }

  public static let name: String = "sa.key"
  /// The beginning of a sealed record, and the info from which its key is derived.
  package static let sealMarker: String = "martlet:access:v1:"
  private static let otherPrefix: String = "# other-key "
  /// How many rotations back a restored store's access settings can be read.
  private static let mostOthers: Int = 256

  /// The private key, in PEM.
  package private(set) var signer: String
  /// The newest comes first.
  package private(set) var others: [Other]

  /// A damaged key is reported when it is used.
  public init(_ text: String) {
    signer = PEM.first("PRIVATE KEY", in: text)
    let publicKeys: [String] = PEM.all("PUBLIC KEY", in: text)
    others = text.split(whereSeparator: \.isNewline).filter { $0.hasPrefix(Self.otherPrefix) }.compactMap { line in
      let words: [String] = line.dropFirst(Self.otherPrefix.count).split(separator: " ").map(String.init)
      guard words.count == 3, let sealKey = Data(base64Encoded: words[1]) else { return nil }
      return Other(
        identifier: words[0], sealKey: Array(sealKey), retirement: Int64(words[2]),
        publicKey: publicKeys.first { (try? Self.key(in: $0))?.identifier == words[0] })
    }
  }

  public var text: String {
    let entries: [String] = others.map { other in
      let words: [String] = [
        other.identifier, Data(other.sealKey).base64EncodedString(), other.retirement.map { "\($0)" } ?? "next",
      ]
      return Self.otherPrefix + words.joined(separator: " ") + "\n" + (other.publicKey ?? "")
    }
    return signer + entries.joined()
  }

  /// Whether the tokens of a second key count, as they do in the midst of a rotation.
  public var trustsOthers: Bool { others.contains { $0.publicKey != nil } }
  /// When the signing key was last replaced, in seconds since 1970.
  public var lastReplacement: Int64? { others.compactMap(\.retirement).max() }
  package var signsWithRSA: Bool { (try? Self.key(in: signer))?.algorithm == "RS256" }

  public var isUsable: Bool { (try? sealKey()) != nil }

  /// Whether the signer of `earlier` signs here too, or did so before a rotation.
  public func descends(from earlier: TokenKeyFile) -> Bool {
    guard let key = try? earlier.sealKey() else { return false }
    return (try? sealKey()) == key || others.contains { $0.sealKey == key }
  }

  /// The keys beside the signer whose tokens count.
  package func trustedKeys() throws -> [TokenKey] { try others.compactMap(\.publicKey).map(Self.key) }

  /// The secret with which the signer seals the access settings.
  package func sealKey() throws -> [UInt8] {
    guard let block = try? PEMDocument(pemString: signer), block.discriminator.hasSuffix("PRIVATE KEY") else {
      throw PKIError("pki/\(Self.name) has no private key")
    }
    let key: SymmetricKey = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: SymmetricKey(data: block.derBytes), info: Array(Self.sealMarker.utf8), outputByteCount: 32)
    return key.withUnsafeBytes { Array($0) }
  }

  // MARK: Rotation

  /// A file with a new key and nothing else.
  public static func generate(isRSA: Bool) throws -> TokenKeyFile {
    try TokenKeyFile(
      isRSA ? _RSA.Signing.PrivateKey(keySize: .bits2048).pemRepresentation : ServiceAccountTokens.newKey())
  }

  /// Accepts the tokens of `next`, in place of any key that an abandoned rotation has announced.
  public mutating func trust(_ next: TokenKeyFile) throws {
    others = [try next.asOther(retirement: nil)] + others.filter { $0.retirement != nil }
  }

  /// Signs with `next`, and still accepts the tokens of the former signer.
  public mutating func sign(with next: TokenKeyFile, at time: Int64) throws {
    let retired: [Other] = [try asOther(retirement: time)] + others.filter { $0.retirement != nil }
    others = Array(retired.prefix(Self.mostOthers))
    signer = next.signer
  }

  /// Refuses the tokens of all keys but the signer.
  public mutating func dropOthers() {
    for index in others.indices { others[index].publicKey = nil }
  }

  private func asOther(retirement: Int64?) throws -> Other {
    let key: TokenKey = try Self.key(in: signer)
    return Other(
      identifier: key.identifier, sealKey: try sealKey(), retirement: retirement,
      publicKey: PEM.normalized(key.publicPEM))
  }

  private static func key(in pem: String) throws -> TokenKey { try TokenKey.all(in: pem, name: "pki/\(name)")[0] }
}
