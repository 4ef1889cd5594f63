import Foundation

/// The form of a signed JSON Web Token: `header.claims.signature`, each part in base 64 for URLs.
///
/// Keys, algorithms and the meaning of claims are the caller's: the store has etcd's, the API server Kubernetes'.
/// Source: RFC 7515, section 7.1.
public enum CompactJWS {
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

  /// The claims of a token, as JSON; nil unless it is well-formed and `isValid` accepts it.
  ///
  /// - Parameter isValid: checks that the header names the caller's algorithm, and the signature of the signed bytes.
  public static func verifiedClaims(
    of token: [UInt8], isValid: (_ header: Data, _ signature: Data, _ signed: Data) -> Bool
  ) -> Data? {
    let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    guard parts.count == 3, let header = Base64URL.decode(parts[0]), let signature = Base64URL.decode(parts[2]),
      isValid(header, signature, Data(token[..<parts[1].endIndex]))
    else { return nil }
    return Base64URL.decode(parts[1])
  }
}
