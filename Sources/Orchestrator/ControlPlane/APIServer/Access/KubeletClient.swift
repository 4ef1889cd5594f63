/// The API server as a client of kubelets. A real kubelet verifies its certificate, and then asks whether that user may
/// call it. The common name alone gives no right: it is outside `system:`, so a provider's user may have it, too.
enum KubeletClient {
  /// In the certificate that the cluster issues. It has the default rules of `system:kubelet-api-admin`.
  static let group: String = "system:kubelet-api-admins"

  /// The user of a SubjectAccessReview, with `group` where a kubelet has seen a certificate that has only the name: one
  /// of an earlier release, or a given one. No provider's claim can be mapped to the key that says so.
  static func completing(_ user: UserInfo) -> UserInfo {
    guard user.name == ClusterPKI.nodeClientName,
      user.extra["authentication.kubernetes.io/credential-id"]?.first?.hasPrefix("X509SHA256=") == true
    else { return user }
    return UserInfo(name: user.name, uid: user.uid, groups: user.groups + [group], extra: user.extra)
  }
}
