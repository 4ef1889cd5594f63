import KubeAPI
import RequestHandlers

/// A Secret that holds a service account's token which never expires. Every snapshot reveals that token.
public struct TokenSecret {
  static let type: String = "kubernetes.io/service-account-token"

  let object: Value
  /// The ID of the key that has signed the token; nil for a token without one.
  let keyID: String?
  /// When the token was issued, in seconds since 1970; zero for a legacy token, which doesn't say.
  public let issued: Int64

  /// Nil for another kind of Secret, and for one that has yet to get its token.
  public init?(_ secret: Value) {
    guard secret["type"].string == Self.type, let bytes = secret["data"]["token"].string.flatMap({ Base64.decode($0) }),
      let token = WebToken(String(decoding: bytes, as: UTF8.self))
    else { return nil }
    object = secret
    keyID = token.header["kid"].string
    issued = token.claims["iat"].integer ?? 0
  }

  var account: String? { AnyObjectView(object).annotations["kubernetes.io/service-account.name"].string }

  /// The TokenRequest for a successor, as the token controller would send it.
  var request: Value {
    let view: AnyObjectView = AnyObjectView(object)
    let bound: Value = ["apiVersion": "v1", "kind": "Secret", "name": Value(view.name), "uid": Value(view.uid)]
    return [
      "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
      "spec": ["expirationSeconds": .integer(ServiceAccountTokens.storedSeconds), "boundObjectRef": bound],
    ]
  }
}
