import KubeAPI

/// Names what a cluster of kubeadm has that must go when Martlet takes it over, and what it would lose.
public enum ForeignParts {
  public static func warnings(about state: PastState) throws -> [String] {
    func objects(_ resource: String) throws -> [AnyObjectView] {
      try state.objects(below: PastState.root + resource).map { AnyObjectView($0.object) }
    }
    var found: [String] = []
    let sets: [AnyObjectView] = try objects("daemonsets/")
    if sets.contains(where: { $0.key == "kube-system/kube-proxy" }) {
      found.append(
        "delete the DaemonSet kube-system/kube-proxy, or start with --no-proxy: Martlet routes Services itself")
    }
    let networks: [String] = sets.map(\.key).filter { key in
      ["calico", "cilium", "flannel", "weave"].contains { key.contains($0) }
    }
    if !networks.isEmpty {
      found.append("start with --pod-network cni to keep \(networks.joined(separator: ", ")), or delete that add-on")
    }
    let mirrors: [AnyObjectView] = try objects("pods/").filter { $0.annotations.has("kubernetes.io/config.mirror") }
    let (plane, own): ([String], [String]) = (
      mirrors.filter { $0.labels["tier"] == "control-plane" }.map(\.name),
      mirrors.filter { $0.labels["tier"] != "control-plane" }.map(\.key)
    )
    if !plane.isEmpty {
      found.append(
        "move the manifests of the old control plane out of /etc/kubernetes/manifests: \(plane.joined(separator: ", "))"
      )
    }
    if !own.isEmpty {
      found.append(
        "these static pods are files of their nodes, and go on only with their kubelets: \(own.joined(separator: ", "))"
      )
    }
    let drivers: Set<String> = Set(try objects("csidrivers/").map(\.name) + [StorageClassView.localProvisioner])
    for kind in try objects("storageclasses/")
    where kind.annotations["storageclass.kubernetes.io/is-default-class"] == "true" {
      guard let provisioner = kind.object["provisioner"].string, !drivers.contains(provisioner) else { continue }
      found.append(
        "the default StorageClass \(kind.name) needs \(provisioner), which is no CSI driver: delete the class unless that runs in the cluster"
      )
    }
    let plugins: [String] = try objects("persistentvolumes/").filter { volume in
      !["csi", "nfs", "hostPath", "local"].contains(where: volume.object["spec"].has)
    }.map(\.name)
    if !plugins.isEmpty { found.append("only a kubelet can mount these volumes: \(plugins.joined(separator: ", "))") }
    return try found + additions(objects)
  }

  /// Names the objects on which Martlet's built-in add-ons will act, although nothing may have so far.
  static func additions(_ objects: (String) throws -> [AnyObjectView]) throws -> [String] {
    var found: [String] = []
    if try objects("storageclasses/").isEmpty, try objects("configmaps/kube-system/kubeadm-config").isEmpty {
      found.append(
        "a default StorageClass will give new claims empty volumes; to bind prepared volumes instead, start with "
          + "--extra-config apiserver.local-storage-class=false")
    }
    if case let policies = try objects("networkpolicies/"), !policies.isEmpty {
      found.append(
        "unless you start with --no-network-policy, Martlet enforces these NetworkPolicies, which the old network may "
          + "have ignored: \(names(of: policies.map(\.object)))")
    }
    return found
  }

  /// The names of the first objects.
  static func names(of objects: [Value]) -> String {
    objects.prefix(5).map { AnyObjectView($0).key }.joined(separator: ", ") + (objects.count > 5 ? " and more" : "")
  }
}
