import KubeAPI
import Primitives

/// The version of Kubernetes that a cluster of kubeadm served.
///
/// During an upgrade the sources disagree. The highest version counts, because objects may already have its fields.
public struct KubeadmVersion {
  /// Nil if nothing in the cluster names a version.
  let minor: Int?

  /// - Parameters:
  ///   - emulated: the API servers' `--emulated-version`, which overrules the programs' own version.
  ///   - programs: the versions of the ClusterConfiguration and of the API servers' images.
  ///   - kubelets: the nodes' versions. They count last, because a kubelet may be older than the control plane.
  init(emulated: [String], programs: [String], kubelets: [String]) {
    minor = [emulated, programs, kubelets].compactMap { $0.compactMap(Self.minor(in:)).max() }.first
  }

  /// Reads `v1.36.2`, `kube=1.36` or `stable-1.36`.
  private static func minor(in text: String) -> Int? {
    let parts: [Substring] = text.split(separator: ".")
    guard parts.count >= 2, parts[0].hasSuffix("1") else { return nil }
    return Int(parts[1].prefix(while: \.isNumber))
  }

  public var isKnown: Bool { minor != nil }

  /// kube-apiserver's default for `--audit-log-maxbackup`, which was unlimited before 1.36.
  var keptAuditLogs: Int { minor ?? 0 >= 36 ? 100 : 0 }

  /// The version that the restored cluster serves.
  ///
  /// - Throws: for a version after the newest, because an older API would drop fields from the objects.
  public func served() throws -> KubernetesVersion {
    guard let minor, minor > KubernetesVersion.oldest.minor else { return .oldest }
    guard let version: KubernetesVersion = KubernetesVersion(rawValue: minor) else {
      throw StartFailure(
        "the cluster has Kubernetes 1.\(minor), and this release serves at most \(KubernetesVersion.newest), which "
          + "would drop fields from its objects; nothing was changed. Install a newer release of Martlet")
    }
    return version
  }

  /// A sentence for the restore's output.
  public func summary() throws -> String {
    let version: KubernetesVersion = try served()
    guard let minor else {
      return "Nothing in the cluster names its version of Kubernetes, so its first start reads it from the roles."
    }
    guard minor != version.minor else { return "It keeps its version of Kubernetes, \(version)." }
    return "Warning: the cluster has Kubernetes 1.\(minor), and is served as \(version), the oldest that Martlet has."
  }
}
