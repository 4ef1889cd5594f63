import Crypto
import Foundation
import HostEnvironment
import KubeSchema
import _CryptoExtras

/// One way to store a value: in the clear, or by one cipher with one key.
///
/// The forms are kube-apiserver's, byte for byte; `Docs/Internals/Formats/Cluster.md` has their table.
enum EncryptionProvider: Equatable, Sendable {
  enum Cipher: String, Sendable, CaseIterable {
    case aescbc, aesgcm, secretbox

    var keyLengths: [Int] { self == .secretbox ? [SecretBox.keyBytes] : [16, 24, 32] }
  }

  case identity
  case key(Cipher, name: String, secret: [UInt8])

  /// What every encrypted value begins with.
  static let marker = Array("k8s:enc:".utf8)

  /// For the log: `aescbc:key1`.
  var name: String {
    guard case .key(let cipher, let name, _) = self else { return "identity" }
    return "\(cipher.rawValue):\(name)"
  }

  private var prefix: [UInt8] {
    guard case .key(let cipher, let name, _) = self else { return [] }
    return Self.marker + Array("\(cipher.rawValue):v1:\(name):".utf8)
  }

  /// Whether a stored value says that it is this provider's.
  func recognizes(_ stored: [UInt8]) -> Bool {
    if case .identity = self { return !stored.starts(with: Self.marker) }
    return stored.starts(with: prefix)
  }

  /// - Parameter storeKey: aesgcm authenticates it, so that a value can't be moved to another key.
  func encrypt(_ value: [UInt8], at storeKey: [UInt8]) throws -> [UInt8] {
    guard case .key(let cipher, _, let secret) = self else { return value }
    var stored = prefix
    switch cipher {
    case .aescbc:
      let vector = AES._CBC.IV()
      stored.append(contentsOf: vector)
      stored.append(contentsOf: try AES._CBC.encrypt(value, using: SymmetricKey(data: secret), iv: vector))
    case .aesgcm:
      let box = try AES.GCM.seal(value, using: SymmetricKey(data: secret), authenticating: storeKey)
      stored.append(contentsOf: box.nonce)
      stored.append(contentsOf: box.ciphertext)
      stored.append(contentsOf: box.tag)
    case .secretbox:
      let nonce = (0..<SecretBox.nonceBytes).map { _ in UInt8.random(in: .min ... .max, using: &HostRandom.source) }
      stored += nonce
      stored += SecretBox.seal(value, nonce: nonce, key: secret)
    }
    return stored
  }

  /// - Returns: nil where the value is another provider's, the key is not its key, or it is damaged.
  func decrypt(_ stored: [UInt8], at storeKey: [UInt8]) -> [UInt8]? {
    guard recognizes(stored) else { return nil }
    guard case .key(let cipher, _, let secret) = self else { return stored }
    let rest = stored.dropFirst(prefix.count)
    switch cipher {
    case .aescbc:
      guard rest.count >= 32, rest.count % 16 == 0, let vector = try? AES._CBC.IV(ivBytes: rest.prefix(16)),
        let value = try? AES._CBC.decrypt(Data(rest.dropFirst(16)), using: SymmetricKey(data: secret), iv: vector)
      else { return nil }
      // CBC authenticates nothing: under a wrong key one value in 256 has a valid padding, but it is neither JSON
      // text nor kube-apiserver's protobuf.
      let plain: [UInt8] = Array(value)
      let isJSON: Bool = plain.first == UInt8(ascii: "{") && String(validating: plain, as: UTF8.self) != nil
      return isJSON || plain.starts(with: ProtobufObject.magic) ? plain : nil
    case .aesgcm:
      guard let box = try? AES.GCM.SealedBox(combined: Data(rest)),
        let value = try? AES.GCM.open(box, using: SymmetricKey(data: secret), authenticating: storeKey)
      else { return nil }
      return Array(value)
    case .secretbox:
      guard rest.count >= SecretBox.nonceBytes else { return nil }
      return SecretBox.open(
        rest.dropFirst(SecretBox.nonceBytes), nonce: Array(rest.prefix(SecretBox.nonceBytes)), key: secret)
    }
  }

  /// The provider that a stored value names, as `name` has it.
  static func name(in stored: [UInt8]) -> String {
    guard stored.starts(with: marker) else { return "identity" }
    let parts = stored.dropFirst(marker.count).prefix(256).split(separator: UInt8(ascii: ":"), maxSplits: 3)
    guard parts.count == 4 else { return "unknown" }
    return String(decoding: parts[0], as: UTF8.self) + ":" + String(decoding: parts[2], as: UTF8.self)
  }
}
