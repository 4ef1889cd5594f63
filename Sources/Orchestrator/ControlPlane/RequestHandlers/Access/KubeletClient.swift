/// The API server's identity as a client of kubelets. A real kubelet verifies the server's client certificate, and then
/// asks whether that user may call it. The common name alone grants nothing: it has no `system:` prefix, so a user of
/// an OpenID provider could have the same name.
enum KubeletClient {
  /// The group in the client certificate that the cluster issues. It has the default rules of
  /// `system:kubelet-api-admin`.
  static let group: String = "system:kubelet-api-admins"

  /// Adds `group` to the user of a SubjectAccessReview if the kubelet saw a certificate with only the common name, as
  /// issued by an earlier release or supplied by the operator. The `credential-id` extra proves that a certificate was
  /// used: no OpenID claim can be mapped to that key.
  static func completing(_ user: UserInfo) -> UserInfo {
    guard user.name == ClusterPKI.nodeClientName,
      user.extra["authentication.kubernetes.io/credential-id"]?.first?.hasPrefix("X509SHA256=") == true
    else { return user }
    return UserInfo(name: user.name, uid: user.uid, groups: user.groups + [group], extra: user.extra)
  }
}
