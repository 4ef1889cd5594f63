import Crypto
import Diagnostics
import Foundation
import HTTP1Client
import Primitives

/// A request about a bucket or an object, and its signature. Source: AWS, "Signature Version 4".
struct S3Request: Sendable {
  var method: String
  /// Empty for the bucket itself.
  var key: String = ""
  var query: [String: String] = [:]
  /// Names are in lower case.
  var headers: [String: String] = [:]
  var body: Data = Data()

  /// The signature covers the SHA-256 of the body, so the server refuses a body that was changed on its way.
  ///
  /// - Parameters:
  ///   - bucket: the bucket's URL, with a slash at its end.
  ///   - time: seconds since 1970.
  func signed(for bucket: HTTPTarget, region: String, by credentials: S3Credentials, at time: Int64) -> OutgoingRequest
  {
    let stamp: String = CivilTime.text(of: time).filter { $0 != "-" && $0 != ":" }
    let bodyHash: String = Self.hexadecimal(SHA256.hash(data: body))
    var all: [String: String] = headers
    all["host"] = bucket.authority
    all["x-amz-date"] = stamp
    all["x-amz-content-sha256"] = bodyHash
    all["x-amz-security-token"] = credentials.sessionToken
    // A bucket with object lock insists on it, and so does every bucket for a list of objects to delete.
    if method == "PUT" || query["delete"] != nil {
      all["content-md5"] = Data(Insecure.MD5.hash(data: body)).base64EncodedString()
    }
    let fields: [(name: String, value: String)] = all.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    let names: String = fields.map(\.name).joined(separator: ";")
    let path: String = bucket.path + Self.escaped(key).replacing("%2F", with: "/")
    let parameters: String = query.sorted { $0.key < $1.key }.map { "\($0.key)=\(Self.escaped($0.value))" }
      .joined(separator: "&")
    let lines: String = fields.map { "\($0.name):\($0.value)\n" }.joined()
    let canonical: String = [method, path, parameters, lines, names, bodyHash].joined(separator: "\n")

    let steps: [String] = [String(stamp.prefix(8)), region, "s3", "aws4_request"]
    let scope: String = steps.joined(separator: "/")
    let text: String =
      "AWS4-HMAC-SHA256\n\(stamp)\n\(scope)\n\(Self.hexadecimal(SHA256.hash(data: Data(canonical.utf8))))"
    let signature: Data = (steps + [text]).reduce(Data("AWS4\(credentials.secretKey)".utf8)) { key, step in
      Data(HMAC<SHA256>.authenticationCode(for: Data(step.utf8), using: SymmetricKey(data: key)))
    }
    let authorization: String =
      "AWS4-HMAC-SHA256 Credential=\(credentials.accessKey)/\(scope), SignedHeaders=\(names), "
      + "Signature=\(Self.hexadecimal(signature))"
    return OutgoingRequest(
      method: method, target: parameters.isEmpty ? path : "\(path)?\(parameters)",
      headers: fields + [("authorization", authorization)], body: Array(body))
  }

  private static func escaped(_ text: String) -> String {
    text.utf8.map { (byte: UInt8) -> String in
      let character: Character = Character(Unicode.Scalar(byte))
      let isPlain: Bool = character.isASCII && (character.isLetter || character.isNumber || "-._~".contains(character))
      return isPlain ? String(character) : "%" + hexadecimal([byte]).uppercased()
    }.joined()
  }

  private static func hexadecimal(_ bytes: some Sequence<UInt8>) -> String {
    bytes.map { GoText.hexadecimal(UInt64($0), digits: 2) }.joined()
  }
}
