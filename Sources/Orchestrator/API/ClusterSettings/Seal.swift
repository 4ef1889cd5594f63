import Crypto
import Foundation

/// Encrypts secrets on their way to other control-plane machines.
///
/// A sealed value is the marker, and then nonce, ciphertext and tag of AES-256-GCM.
public struct Seal: Sendable {
  private let key: [UInt8]
  private let marker: [UInt8]
  private let associatedData: [UInt8]

  public init(key: [UInt8], marker: String = "", associatedData: String = "") {
    (self.key, self.marker, self.associatedData) = (key, Array(marker.utf8), Array(associatedData.utf8))
  }

  /// With a key that HKDF-SHA256 derives from a secret that the machines already share.
  public init(derivedFrom secret: [UInt8], info: String, marker: String = "") {
    let key: SymmetricKey = HKDF<SHA256>.deriveKey(
      inputKeyMaterial: SymmetricKey(data: secret), info: Array(info.utf8), outputByteCount: 32)
    self.init(key: key.withUnsafeBytes { Array($0) }, marker: marker)
  }

  public func encrypt(_ plain: some DataProtocol) throws -> [UInt8] {
    let box: AES.GCM.SealedBox = try AES.GCM.seal(plain, using: SymmetricKey(data: key), authenticating: associatedData)
    return marker + Array(box.nonce) + Array(box.ciphertext) + Array(box.tag)
  }

  /// Nil for another key, another marker, or changed bytes.
  public func decrypt(_ sealed: some DataProtocol) -> Data? {
    guard sealed.starts(with: marker), let box = try? AES.GCM.SealedBox(combined: Data(sealed.dropFirst(marker.count)))
    else { return nil }
    return try? AES.GCM.open(box, using: SymmetricKey(data: key), authenticating: associatedData)
  }
}
