import Crypto
import Foundation
import Primitives
import TextFiles

/// The operator's key for snapshots that leave the machine: 32 random bytes.
public struct SnapshotKey: Sendable {
  private let bytes: Data
  private static let mostFileBytes: Int = 16 << 10

  /// Reads Base64, hexadecimal digits or the bytes themselves. A password is refused: it could be guessed offline.
  public init(file path: String) throws {
    let content: [UInt8] = try TextFile.bytes(path, limit: Self.mostFileBytes)
    let text: String = ((try? TextFile.decode(content, invalidBytes: .replace)) ?? "").split(
      whereSeparator: \.isNewline
    )
    .map { $0.prefix { $0 != "#" } }.joined().filter { !$0.isWhitespace && !"\"'".contains($0) }
    let digits: [Int] = text.compactMap(\.hexDigitValue)
    let base64: String = text.replacing("-", with: "+").replacing("_", with: "/") + (text.hasSuffix("=") ? "" : "=")
    if text.count == 64, digits.count == 64 {
      bytes = Data((0..<32).map { (index: Int) -> UInt8 in UInt8(digits[2 * index] * 16 + digits[2 * index + 1]) })
    } else if let decoded = Data(base64Encoded: base64), decoded.count == 32 {
      bytes = decoded
    } else if content.count == 32, String(validating: content, as: UTF8.self) == nil {
      bytes = Data(content)
    } else {
      throw StartFailure(
        "\(path) is not a key of 32 bytes in Base64 or hexadecimal; 'openssl rand -base64 32' makes one")
    }
  }

  /// Identifies the key. It is stored in each snapshot, to distinguish a wrong key from corruption.
  var id: [UInt8] { derive("martlet snapshot key id", salt: []).withUnsafeBytes { Array($0.prefix(8)) } }

  func derive(_ purpose: String, salt: [UInt8]) -> SymmetricKey {
    HKDF<SHA256>.deriveKey(
      inputKeyMaterial: SymmetricKey(data: bytes), salt: salt, info: Data(purpose.utf8), outputByteCount: 32)
  }
}
