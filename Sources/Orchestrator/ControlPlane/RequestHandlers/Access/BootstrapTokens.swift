import Crypto
import Foundation
import KubeAPI

/// Tokens by which a machine that knows nothing yet may ask for a node's certificate, and no more.
///
/// A token `abcdef.0123456789abcdef` is the Secret `kube-system/bootstrap-token-abcdef`.
/// Source: Kubernetes, "Authenticating with Bootstrap Tokens".
enum BootstrapTokens {
  static let namespace = "kube-system"
  static let prefix = "bootstrap-token-"
  static let secretType = "bootstrap.kubernetes.io/token"
  static let group = "system:bootstrappers"

  /// The two halves of a token; nil for other texts.
  static func parse(_ token: String) -> (id: String, secret: String)? {
    let parts = token.split(separator: ".", omittingEmptySubsequences: false)
    guard parts.count == 2, parts[0].utf8.count == 6, parts[1].utf8.count == 16,
      token.utf8.allSatisfy({ isLowerAlphanumeric($0) || $0 == 0x2E })
    else { return nil }
    return (String(parts[0]), String(parts[1]))
  }

  /// The user of a token by its secret; nil where it is not good, or not good any more.
  static func user(_ token: (id: String, secret: String), _ secret: Value, now: Timestamp) -> UserInfo? {
    func text(_ key: String) -> String? {
      secret["data"][key].string.flatMap { Base64.decode($0) }.map { String(decoding: $0, as: UTF8.self) }
    }
    guard secret["type"].string == secretType, secret["metadata"]["deletionTimestamp"].isNull,
      text("token-id") == token.id, let known = text("token-secret"),
      // Digests are compared, so that the time it takes tells nothing.
      SHA256.hash(data: Data(known.utf8)) == SHA256.hash(data: Data(token.secret.utf8)),
      text("usage-bootstrap-authentication") == "true"
    else { return nil }
    if let expiration = text("expiration"), !expiration.isEmpty {
      guard let end = try? Timestamp(expiration), now < end else { return nil }
    }
    let extra: String = text("auth-extra-groups") ?? ""
    let more: [String] = extra.isEmpty ? [] : extra.components(separatedBy: ",")
    guard more.allSatisfy(isExtraGroup) else { return nil }
    return UserInfo(name: "system:bootstrap:\(token.id)", groups: Set([group] + more).sorted())
  }

  /// A token may have only groups below `system:bootstrappers:`, so that a Secret can't make anybody an administrator.
  private static func isExtraGroup(_ name: String) -> Bool {
    let rest: [UInt8] = Array(name.utf8.dropFirst(group.utf8.count + 1))
    return name.utf8.starts(with: "\(group):".utf8) && rest.count <= 256 && rest.last.map(isLowerAlphanumeric) == true
      && rest.allSatisfy { isLowerAlphanumeric($0) || ":-".utf8.contains($0) }
  }

  private static func isLowerAlphanumeric(_ byte: UInt8) -> Bool {
    (0x61...0x7A).contains(byte) || (0x30...0x39).contains(byte)
  }
}
