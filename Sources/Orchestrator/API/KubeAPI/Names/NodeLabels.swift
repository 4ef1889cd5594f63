/// The labels in Kubernetes' own domains that a node may set on itself. Labels in other domains are always allowed.
/// Source: Kubernetes, "Well-Known Labels", and `NodeRestriction`.
public enum NodeLabels {
  private static let own: Set<String> = [
    "beta.kubernetes.io/arch", "beta.kubernetes.io/instance-type", "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region", "failure-domain.beta.kubernetes.io/zone", "kubernetes.io/arch",
    "kubernetes.io/hostname", "kubernetes.io/os", "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region", "topology.kubernetes.io/zone",
  ]

  public static func forbidden(among labels: some Sequence<String>) -> [String] {
    labels.filter { label in
      let domain = "." + label.split(separator: "/").dropLast().joined(separator: "/")
      func lies(in parent: String) -> Bool { domain.hasSuffix(".\(parent)") }
      return (lies(in: "kubernetes.io") || lies(in: "k8s.io")) && !own.contains(label)
        && !lies(in: "kubelet.kubernetes.io") && !lies(in: "node.kubernetes.io")
    }.sorted()
  }
}
