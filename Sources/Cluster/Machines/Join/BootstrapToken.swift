/// Where the Secrets of bootstrap tokens are stored.
public enum BootstrapToken {
  public static let namespace = "kube-system"

  public static let prefix = "bootstrap-token-"
}
