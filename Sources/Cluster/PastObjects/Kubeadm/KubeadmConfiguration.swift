import ClusterPlan
import EtcdTransport
import KubeAPI
import KubeYAML
import Primitives

/// How a cluster of kubeadm was set up, as its ConfigMaps and the mirror pods of its control plane say.
///
/// The mirror pods matter because administrators often edit the manifests, and leave kubeadm's configuration as it was.
public struct KubeadmConfiguration {
  /// A control-plane program.
  private struct Program {
    let name: String
    /// Its section of the ClusterConfiguration.
    let section: String
    let part: String
  }

  private static let programs: [Program] = [
    Program(name: "kube-apiserver", section: "apiServer", part: "apiserver"),
    Program(name: "kube-controller-manager", section: "controllerManager", part: "controllers"),
    Program(name: "kube-scheduler", section: "scheduler", part: "scheduler"),
    Program(name: "etcd", section: "etcd.local", part: "store"),
  ]

  /// The beginnings of the flags that connect the programs to each other and to their files. `martlet up` sets its own.
  private static let wiring: [Substring] = """
    advertise- listen-client-urls listen-peer-urls initial- name data-dir cert-file key-file trusted-ca-file peer- \
    client-c etcd-servers etcd-cafile etcd-certfile etcd-keyfile kubelet-client- proxy-client- requestheader- \
    tls-cert-file tls-private-key-file service-account-key-file service-account-signing-key-file \
    service-account-private-key-file service-cluster-ip-range cluster-cidr cluster-name cluster-signing-cert-file \
    cluster-signing-key-file root-ca-file kubeconfig authentication-kubeconfig authorization-kubeconfig
    """.split(separator: " ")

  /// The other flags that kubeadm writes, and the ClusterConfiguration's fields with its defaults.
  private static let defaults: Set<Substring> = Set(
    """
    allow-privileged=true authorization-mode=Node,RBAC enable-admission-plugins=NodeRestriction secure-port=6443 \
    enable-bootstrap-token-auth=true kubelet-preferred-address-types=InternalIP,ExternalIP,Hostname leader-elect=true \
    allocate-node-cidrs=true bind-address=127.0.0.1 controllers=*,bootstrapsigner,tokencleaner snapshot-count=10000 \
    use-service-account-credentials=true listen-metrics-urls=http://127.0.0.1:2381 watch-progress-notify-interval=5s \
    listen-metrics-urls=http://[::1]:2381 feature-gates=InitialCorruptCheck=true \
    experimental-initial-corrupt-check=true experimental-watch-progress-notify-interval=5s \
    caCertificateValidityPeriod=87600h0m0s certificateValidityPeriod=8760h0m0s clusterName=kubernetes \
    encryptionAlgorithm=RSA-2048 etcd.local.dataDir=/var/lib/etcd imageRepository=registry.k8s.io \
    apiServer.timeoutForControlPlane=4m0s dns.disabled=false proxy.disabled=false
    """.split(separator: " "))

  private static let pluginFlag: String = "enable-admission-plugins"
  private static let tokenFlagNames: [String] = ["service-account-issuer", "api-audiences", "service-account-jwks-uri"]

  /// Null where the cluster has none.
  let cluster: Value
  let kubelet: Value
  let proxy: Value
  /// The mirror pods of the control plane.
  let pods: [Value]
  var kubeletVersions: [String] = []

  public var version: KubeadmVersion {
    let server: Program = Self.programs[0]
    let images: [String] = manifests(of: server).compactMap { $0["containers"][0]["image"].string }
    let tags: [String] = images.compactMap { $0.prefix { $0 != "@" }.split(separator: ":").dropFirst().last }
      .filter { !$0.contains("/") }.map(String.init)
    return KubeadmVersion(
      emulated: flags(of: server).filter { $0.name == "emulated-version" }.map(\.value),
      programs: tags + [cluster["kubernetesVersion"].string ?? ""], kubelets: kubeletVersions)
  }

  /// Whether the kubelets give the profile `RuntimeDefault` to containers that name none.
  public var hasSeccompDefault: Bool { kubelet["seccompDefault"] == true }

  /// The API server's flags that decide which service account tokens are valid; empty if they are the usual ones.
  public var tokenFlags: [String: [String]] {
    let given: [(name: String, value: String)] = flags(of: Self.programs[0])
    let issuer: String = "https://kubernetes.default.svc."
    var found: [String: [String]] = Dictionary(
      grouping: given.filter { Self.tokenFlagNames.contains($0.name) }, by: \.name
    ).mapValues { $0.map(\.value) }
    if found["service-account-issuer"] == nil { found["service-account-issuer"] = [issuer + domain] }
    return found == ["service-account-issuer": [issuer + "cluster.local"]] ? [:] : found
  }

  private var domain: String { cluster["networking"]["dnsDomain"].string?.nilIfEmpty ?? "cluster.local" }

  /// - Parameters:
  ///   - network: the ranges that the restore keeps.
  ///   - hasEncryptionFile: whether the restore was given the API server's encryption configuration.
  public func settings(network: ClusterNetwork?, hasEncryptionFile: Bool) -> [KubeadmSetting] {
    let kept: [String] =
      Self.tokenFlagNames + ["emulated-version"] + (hasEncryptionFile ? ["encryption-provider-config"] : [])
    let nameServer: String? = network?.services.first.flatMap { $0.size > 10 ? "\($0[10])" : nil }
    let keptOnNodes: [String: String] = [
      "clusterDomain": domain, "clusterDNS": nameServer ?? "",
      "seccompDefault": network?.agent["seccomp-default"] ?? "false",
    ]
    return ConfigurationLeaf.all(in: cluster, maps: extraArgsMaps).flatMap(settings(of:))
      + Self.programs.flatMap { settings(of: $0, except: kept) }
      + KubeadmComponent.kubelet.settings(of: kubelet, kept: keptOnNodes)
      + KubeadmComponent.proxy.settings(of: proxy, kept: ["clusterCIDR": network?.pods.flagValue ?? ""])
  }

  // MARK: ClusterConfiguration

  /// Before v1beta4, `extraArgs` is a map.
  private var extraArgsMaps: [String: String] {
    Dictionary(uniqueKeysWithValues: Self.programs.map { ($0.section + ".extraArgs", "=") })
  }

  private func settings(of leaf: ConfigurationLeaf) -> [KubeadmSetting] {
    func all(_ fates: KubeadmSetting.Fate...) -> [KubeadmSetting] {
      fates.map {
        KubeadmSetting(origin: "ClusterConfiguration's \(leaf.path)", name: leaf.path, fate: $0, mayRestrict: false)
      }
    }
    guard !Self.defaults.contains("\(leaf.path)=\(leaf.text)") else { return [] }
    switch leaf.path {
    // The restore takes the ranges, the domain and the version, and `--pki` names the folder.
    case "networking.podSubnet", "networking.serviceSubnet", "networking.dnsDomain", "kubernetesVersion",
      "certificatesDir":
      return []
    case _ where leaf.path.hasSuffix(".extraArgs") || leaf.path.hasSuffix(".extraVolumes"): return []
    case "apiServer.certSANs": return all(.upFlag(name: "tls-san", value: leaf.text))
    case "controlPlaneEndpoint":
      let host: String = (IPAddress(leaf.text) == nil ? StoreClient.Endpoint(leaf.text)?.host : nil) ?? leaf.text
      return all(.upFlag(name: "tls-san", value: host))
    case "dns.disabled": return all(.lost(reason: "each node serves DNS, unless the Service kube-dns has a selector"))
    case "proxy.disabled": return all(.partFlag(part: "proxy", name: "services", value: "false"))
    case _ where leaf.path.hasPrefix("etcd.external."):
      return all(.lost(reason: "the restored cluster has its own store"))
    case _ where leaf.path.hasSuffix(".extraEnvs"):
      return all(.lost(reason: "the parts have the environment of 'martlet up'"))
    default: return all(.lost(reason: "Martlet has no such setting"))
    }
  }

  // MARK: The control plane's flags

  private func section(of program: Program) -> Value {
    program.section.split(separator: ".").reduce(cluster) { $0[String($1)] }
  }

  private func manifests(of program: Program) -> [Value] {
    pods.filter { $0["metadata"]["labels"]["component"].string == program.name }.map { $0["spec"] }
  }

  private func extraArgs(of program: Program) -> [(name: String, value: String)] {
    let extra: Value = section(of: program)["extraArgs"]
    return extra.members.map { ($0.key, ConfigurationLeaf.spelling($0.value)) }
      + extra.elements.map { ($0["name"].string ?? "", ConfigurationLeaf.spelling($0["value"])) }
  }

  /// The flags of the manifests, and those of `extraArgs` that no manifest has.
  private func flags(of program: Program) -> [(name: String, value: String)] {
    var found: [(name: String, value: String)] = []
    for container in manifests(of: program).map({ $0["containers"][0] }) {
      let words: [String] = container["command"].strings + container["args"].strings
      for (index, word) in words.enumerated() where word.hasPrefix("-") {
        let halves: [Substring] = word.drop { $0 == "-" }.split(
          separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let next: String? = words.dropFirst(index + 1).first.flatMap { $0.hasPrefix("-") ? nil : $0 }
        let flag: (String, String) = (String(halves[0]), halves.count > 1 ? String(halves[1]) : next ?? "true")
        if !found.contains(where: { $0 == flag }) { found.append(flag) }
      }
    }
    return found + extraArgs(of: program).filter { flag in !found.contains { $0.name == flag.name } }
  }

  /// Has one flag for each admission plugin, so that one which Martlet lacks takes no other with it. Adds the defaults
  /// of kube-apiserver's audit log, because Martlet's own would write it later and delete it sooner.
  private func flagsInEffect(of program: Program) -> [(name: String, value: String)] {
    var found: [(name: String, value: String)] = []
    for flag in flags(of: program) {
      let values: [String] = flag.name == Self.pluginFlag ? flag.value.commaSeparated : [flag.value]
      for value in values where !found.contains(where: { $0 == (flag.name, value) }) {
        found.append((flag.name, value))
      }
    }
    guard found.contains(where: { $0.name == "audit-log-path" }) else { return found }
    let implied: [(name: String, value: String)] = [
      ("audit-log-mode", "blocking"), ("audit-log-maxbackup", "\(version.keptAuditLogs)"),
    ]
    return found + implied.filter { flag in !found.contains { $0.name == flag.name } }
  }

  private func settings(of program: Program, except kept: [String]) -> [KubeadmSetting] {
    let stated: [String] = extraArgs(of: program).map(\.name)
    return flagsInEffect(of: program).compactMap { name, value in
      // kubeadm binds the other programs to loopback, and the API server to all addresses.
      let isAPIAddress: Bool = program.part == "apiserver" && name == "bind-address"
      let isDefault: Bool =
        isAPIAddress ? ["0.0.0.0", "::"].contains(value) : Self.defaults.contains("\(name)=\(value)")
      guard !kept.contains(name), !isDefault else { return nil }
      let title: String = name == Self.pluginFlag ? value : name
      let origin: String = "\(program.name)'s " + (name == Self.pluginFlag ? "admission plugin \(value)" : "--\(name)")
      if Self.wiring.contains(where: name.hasPrefix) {
        guard stated.contains(name) else { return nil }
        return KubeadmSetting(
          origin: origin, name: title, fate: .lost(reason: "'martlet up' sets it"), mayRestrict: false)
      }
      let fate: KubeadmSetting.Fate =
        switch (program.part, name) {
        case ("apiserver", "secure-port"): .upFlag(name: "api-port", value: value)
        case ("apiserver", "encryption-provider-config"): .lost(reason: "give that flag to this command")
        case ("apiserver", "bind-address"): .lost(reason: "the API listens on all addresses")
        case ("store", "listen-metrics-urls"): .lost(reason: "--etcd-expose-metrics opens port 2381")
        default: .partFlag(part: program.part, name: name, value: machinePath(value, of: program))
        }
      return KubeadmSetting(origin: origin, name: title, fate: fate, mayRestrict: name != "listen-metrics-urls")
    }
  }

  /// Martlet's parts run in no container, so a path below a volume's mount becomes the machine's path.
  private func machinePath(_ path: String, of program: Program) -> String {
    var mounts: [(inside: String?, outside: String?)] = section(of: program)["extraVolumes"].elements.map {
      ($0["mountPath"].string, $0["hostPath"].string)
    }
    for spec in manifests(of: program) {
      for mount in spec["containers"][0]["volumeMounts"].elements {
        let volume: Value? = spec["volumes"].elements.first { $0["name"] == mount["name"] }
        mounts.append((mount["mountPath"].string, volume?["hostPath"]["path"].string))
      }
    }
    let names: [Substring] = path.split(separator: "/")
    var best: (depth: Int, path: String) = (0, path)
    for case (let inside?, let outside?) in mounts where path.hasPrefix("/") {
      let prefix: [Substring] = inside.split(separator: "/")
      guard prefix.count > best.depth, names.starts(with: prefix) else { continue }
      let moved: [Substring] = outside.split(separator: "/") + names.dropFirst(prefix.count)
      best = (prefix.count, "/" + moved.joined(separator: "/"))
    }
    return best.path
  }
}

extension KubeadmConfiguration {
  /// - Throws: if a configuration is there but isn't YAML, since its settings would go unnoticed.
  public init(_ state: PastState) throws {
    func document(_ name: String, _ field: String) throws -> Value {
      let key: String = "/registry/configmaps/kube-system/" + name
      let text: String? = try state.objects(below: key) { $0 == key }.first?.object["data"][field].string
      do { return try text.map { try YAML.document(in: Array($0.utf8)) } ?? .null } catch {
        throw StartFailure("cannot read \(field) of the ConfigMap kube-system/\(name)", cause: error)
      }
    }
    self.init(
      cluster: try document("kubeadm-config", "ClusterConfiguration"),
      kubelet: try document("kubelet-config", "kubelet"), proxy: try document("kube-proxy", "config.conf"),
      pods: try state.objects(below: "/registry/pods/kube-system/").map(\.object).filter {
        $0["metadata"]["annotations"].has("kubernetes.io/config.mirror")
      })
    kubeletVersions = try state.objects(below: PastState.nodesPrefix).compactMap {
      $0.object["status"]["nodeInfo"]["kubeletVersion"].string
    }
  }
}
