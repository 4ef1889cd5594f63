import KubeAPI
import Primitives

/// The keys of k3s's `config.yaml` that `martlet up` has under other names, and advice for those that it lacks.
enum K3sKeys {
  private static let switches: [String: [String]] = [
    "cluster-init": [], "disable-network-policy": ["--no-network-policy"], "disable-kube-proxy": ["--no-proxy"],
    "disable-agent": ["--no-node"],
    // Martlet has neither of these controllers.
    "disable-cloud-controller": [], "disable-helm-controller": [],
  ]
  /// The parts to which a key passes flags on.
  private static let parts: [String: String] = [
    "kube-apiserver-arg": "apiserver", "kube-controller-manager-arg": "controllers", "kube-scheduler-arg": "scheduler",
    "kubelet-arg": "node", "kube-proxy-arg": "proxy", "etcd-arg": "store",
  ]
  /// By the items of `disable`. Martlet installs no RuntimeClasses, and its metrics API yields to a metrics-server.
  private static let disabled: [String: [String]] = [
    "traefik": ["--no-ingress"], "servicelb": ["--extra-config=controllers.load-balancer=false"], "runtimes": [],
    "metrics-server": [], "local-storage": ["--extra-config=apiserver.local-storage-class=false"],
  ]
  /// By the values of `flannel-backend`.
  private static let podNetworks: [String: String] = ["vxlan": "vxlan", "host-gw": "routes", "none": "cni"]
  private static let advice: [(beginning: String, text: String)] = [
    ("coredns", "new pods ask your own CoreDNS once the Service kube-dns has a selector; remove this item"),
    ("flannel-backend", "use 'pod-network' with vxlan or routes; traffic isn't encrypted"),
    ("flannel-", "the pod network uses the interface of 'node-ip'; remove this key"),
    ("secrets-encryption", "remove this key, and run 'martlet secrets-encrypt enable' once"),
    ("write-kubeconfig", "the file is always DATA-DIR/kubeconfig; remove this key, and copy the file to change more"),
    ("servicelb-namespace", "LoadBalancers need no pods here; remove this key"),
    ("datastore-", "use 'store-endpoints' for an external etcd; SQL databases are not supported"),
    ("etcd-expose-metrics", "use 'expose-metrics', which opens those of all parts"),
    ("etcd-s3-access-key", "move 'etcd-s3-access-key' into an 'etcd-s3-credentials-file'"),
    ("etcd-s3-secret-key", "move 'etcd-s3-secret-key' into an 'etcd-s3-credentials-file'"),
    ("etcd-snapshot-compress", "remove this key"),
    ("cluster-dns", "each node serves DNS itself; remove this key, or use 'extra-config: node.cluster-dns=ADDRESS'"),
    ("agent-token", "tokens come from 'martlet token create'; remove this key"),
    ("private-registry", "put the file at DATA-DIR/registries.yaml"),
    ("default-local-storage-path", "volumes are in the data directory; mount your disk at its node/volumes"),
    ("docker", "use 'container-runtime-endpoint' with containerd, or remove this key for the built-in runtime"),
    ("bind-address", "use 'extra-config: apiserver.bind-address=ADDRESS'"),
    ("protect-kernel-defaults", "Martlet sets the sysctls that its pod network needs; remove this key"),
    ("selinux", "SELinux is not supported; remove this key"), ("debug", "remove this key"),
    ("embedded-registry", "there is none; remove this key, and name a mirror in registries.yaml"),
  ]

  /// - Returns: nil for a key that isn't k3s's alone.
  /// - Throws: advice, for a key without an equivalent.
  static func arguments(_ key: String, _ value: Value) throws -> [String]? {
    if let flags = switches[key] { return try UpConfigFile.isOn(value) ? flags : [] }
    if let part = parts[key] {
      return try UpConfigFile.texts(value).map { text in
        "--extra-config=\(part).\(text.drop { $0 == "-" })\(text.contains("=") ? "" : "=true")"
      }
    }
    if key.hasSuffix("+") { throw UsageFailure("only one file is read: move these items to the key without '+'") }
    switch key {
    case "server": return try UpConfigFile.texts(value).map { "--join=\($0)" }
    case "service-node-port-range": return try UpConfigFile.texts(value).map { "--extra-config=apiserver.\(key)=\($0)" }
    case "https-listen-port": return try UpConfigFile.texts(value).map { "--api-port=\($0)" }
    case "flannel-backend" where podNetworks[value.string ?? ""] != nil:
      return podNetworks[value.string ?? ""].map { ["--pod-network=\($0)"] }
    case "secrets-encryption" where try !UpConfigFile.isOn(value), "selinux" where try !UpConfigFile.isOn(value):
      return []
    case "write-kubeconfig-mode": return nil
    case "token" where value.string.map({ $0.split(separator: ".").map(\.count) != [6, 16] }) == true:
      throw UsageFailure(
        "k3s's tokens don't work here. The first machine needs none; the others take the flags that 'martlet token create "
          + "--print-join-command' prints")
    case "disable":
      let items: [String] = try UpConfigFile.texts(value).flatMap(\.commaSeparated)
      let refusals: [String] = items.filter { disabled[$0] == nil }.map {
        "\($0): \(advice(for: $0) ?? "there is no such part")"
      }
      guard refusals.isEmpty else { throw UsageFailure(refusals.joined(separator: ". ")) }
      return items.flatMap { disabled[$0] ?? [] }
    default:
      if let text = advice(for: key) { throw UsageFailure(text) }
      return nil
    }
  }

  private static func advice(for name: String) -> String? { advice.first { name.hasPrefix($0.beginning) }?.text }
}
