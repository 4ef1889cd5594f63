/// How the API server finds kubelets and verifies their certificates, as set by kube-apiserver's flags.
public struct KubeletOptions: Sendable {
  /// `--kubelet-certificate-authority`, in PEM; nil where it isn't given.
  public var authorityPEM: String?
  /// The types of a node's addresses, in the order in which they are tried.
  public var preferredAddressTypes = ["InternalIP", "ExternalIP", "Hostname"]
  /// Whether the server runs on given certificates alone, as under kubeadm.
  public var isKubeadmPKI = false

  public init() {}
}
