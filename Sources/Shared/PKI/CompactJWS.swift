import Foundation

/// The form of a signed JSON Web Token: `header.claims.signature`, each part in base 64 for URLs.
///
/// Keys, algorithms and the meaning of claims are the caller's: the store has etcd's, the API server Kubernetes'.
/// Source: RFC 7515, section 7.1.
public struct CompactJWS: Sendable {
  /// The header and the claims are JSON. Neither may be trusted before the signature is checked.
  public let header: Data
  public let claims: Data
  public let signature: Data
  /// The bytes that the signature covers.
  public let signed: Data

  /// Splits a token into its parts; nil if it is malformed.
  public init?(_ token: [UInt8]) {
    let parts: [ArraySlice<UInt8>] = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    guard parts.count == 3, let header = Base64URL.decode(parts[0]), let claims = Base64URL.decode(parts[1]),
      let signature = Base64URL.decode(parts[2])
    else { return nil }
    (self.header, self.claims, self.signature, signed) = (header, claims, signature, Data(token[..<parts[1].endIndex]))
  }

  /// Makes a token.
  ///
  /// - Parameters:
  ///   - header: JSON.
  ///   - claims: JSON.
  ///   - signature: signs the bytes that it is given.
  public static func sign(header: Data, claims: Data, signature: (Data) throws -> Data) rethrows -> String {
    let signed = Base64URL.encode(header) + "." + Base64URL.encode(claims)
    return signed + "." + Base64URL.encode(try signature(Data(signed.utf8)))
  }
}
