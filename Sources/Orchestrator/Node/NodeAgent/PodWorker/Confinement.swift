import Containers
import KubeAPI
import Linux

/// Handles a pod's AppArmor and SELinux settings: each is either enforced, or keeps the pod from starting.
///
/// A refused pod stays `Pending` with an event. If it were `Failed`, its controller would replace it endlessly.
struct Confinement: Sendable {
  var hasAppArmor: Bool
  var hasSELinux: Bool

  static var ofMachine: Confinement {
    Confinement(
      hasAppArmor: AppArmorProfile.isEnabled,
      hasSELinux: Disk.readLine("/sys/fs/selinux/enforce") == "1")
  }

  /// The name of the profile that a container asks for, if any. The container's field comes first, then the
  /// annotation for it, then the pod's field. Source: Kubernetes, "Restrict a Container's Access to Resources with
  /// AppArmor".
  func appArmorProfile(_ pod: PodManifest, _ container: Value) throws -> String? {
    var profile = container["securityContext"]["appArmorProfile"]
    let key = "container.apparmor.security.beta.kubernetes.io/" + (container["name"].string ?? "")
    if profile.isNull, let text = pod.object["metadata"]["annotations"][key].string, !text.isEmpty {
      profile = ["type": Value(["runtime/default": "RuntimeDefault", "unconfined": "Unconfined"][text] ?? text)]
      if text.hasPrefix("localhost/") {
        profile = ["type": "Localhost", "localhostProfile": Value(String(text.dropFirst("localhost/".count)))]
      }
    }
    if profile.isNull { profile = pod.object["spec"]["securityContext"]["appArmorProfile"] }
    guard let type = profile["type"].string else { return nil }
    if type == "Unconfined" { return AppArmorProfile.unconfined }
    // As with seccomp, a privileged container is exempt from the runtime's own profile.
    if type == "RuntimeDefault", container["securityContext"]["privileged"] == true { return nil }
    guard hasAppArmor else { throw PreparationError("Cannot enforce AppArmor: AppArmor is not enabled on the host") }
    if type == "RuntimeDefault" { return AppArmorProfile.name }
    guard type == "Localhost", let name = profile["localhostProfile"].string, !name.isEmpty else {
      throw PreparationError("Cannot enforce AppArmor: \"\(type)\" names no profile")
    }
    return name
  }

  /// Rejects SELinux labels on a node that enforces SELinux. On other nodes a label has no effect, as everywhere in
  /// Kubernetes, and ``unsupported(_:usesCNI:)`` reports it.
  func checkSELinux(_ pod: PodManifest, _ container: Value) throws {
    guard hasSELinux, Self.hasLabel(container) || Self.hasLabel(pod.object["spec"]) else { return }
    throw PreparationError("Cannot enforce seLinuxOptions: this node gives containers no SELinux labels")
  }

  /// Settings that have no effect here, for an event.
  static func unsupported(_ pod: PodManifest, usesCNI: Bool = false) -> [String] {
    let spec = pod.object["spec"]
    var found: [String] = []
    if ([spec] + spec["initContainers"].elements + spec["containers"].elements).contains(where: hasLabel) {
      found.append("seLinuxOptions")
    }
    let limits = ["kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"]
    return found + limits.filter { !usesCNI && pod.object["metadata"]["annotations"].has($0) }
  }

  private static func hasLabel(_ owner: Value) -> Bool {
    owner["securityContext"]["seLinuxOptions"].members.contains { !($0.value.string ?? "").isEmpty }
  }
}
