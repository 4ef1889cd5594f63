import KubeAPI
import Primitives

/// The fields of a KubeletConfiguration or a KubeProxyConfiguration, by the flags that mean the same.
struct KubeadmComponent {
  let kind: String
  let part: String
  /// `FIELD=FLAG`, for the fields that have a flag.
  let flags: [String: String]
  /// `FIELD=VALUE`, for the defaults of Kubernetes and of kubeadm. A field may have both.
  let defaults: Set<Substring>

  private init(kind: String, part: String, flags: String, defaults: String) {
    let pairs: [[Substring]] = flags.split(separator: " ").map { $0.split(separator: "=") }
    (self.kind, self.part, self.defaults) = (kind, part, Set(defaults.split(separator: " ")))
    self.flags = Dictionary(uniqueKeysWithValues: pairs.map { (String($0[0]), String($0[1])) })
  }

  private static let maps: [String: String] = [
    "evictionHard": "<", "evictionSoft": "<", "evictionSoftGracePeriod": "=", "evictionMinimumReclaim": "=",
    "systemReserved": "=", "kubeReserved": "=", "featureGates": "=",
  ]

  /// The beginnings of the fields that restrict nothing.
  private static let tuning: [Substring] = """
    logging. healthz containerRuntimeEndpoint imageMaximumGCAge volumeStatsAggPeriod nodeStatus httpCheckFrequency \
    failSwapOn clientConnection. conntrack. configSyncPeriod hostnameOverride oomScoreAdj ipvs. iptables.syncPeriod \
    iptables.minSyncPeriod nftables.syncPeriod nftables.minSyncPeriod iptables.masqueradeBit nftables.masqueradeBit
    """.split(separator: " ")

  /// - Parameter kept: the values that the restored cluster has anyway, by their fields.
  func settings(of document: Value, kept: [String: String]) -> [KubeadmSetting] {
    ConfigurationLeaf.all(in: document, maps: Self.maps).compactMap { leaf in
      guard !defaults.contains("\(leaf.path)=\(leaf.text)"), kept[leaf.path] != leaf.text else { return nil }
      return KubeadmSetting(
        origin: "\(kind)'s \(leaf.path)", name: leaf.path,
        fate: flags[leaf.path].map { .partFlag(part: part, name: $0, value: leaf.text) }
          ?? .lost(reason: "Martlet's \(part) has no such setting"),
        mayRestrict: !Self.tuning.contains(where: leaf.path.hasPrefix))
    }
  }

  /// Each field as `FLAG=VALUE`. One without a flag keeps its name, unless it has its default.
  func flags(of document: Value) -> [String] {
    ConfigurationLeaf.all(in: document, maps: Self.maps).compactMap { leaf in
      (flags[leaf.path] ?? (defaults.contains("\(leaf.path)=\(leaf.text)") ? nil : leaf.path)).map {
        "\($0)=\(leaf.text)"
      }
    }
  }

  private static let logging: String = """
    logging.flushFrequency=0 logging.flushFrequency=5s logging.verbosity=0 logging.format=text \
    logging.options.json.infoBufferSize=0 logging.options.text.infoBufferSize=0
    """

  static let kubelet: KubeadmComponent = KubeadmComponent(
    kind: "KubeletConfiguration", part: "node",
    flags: """
      maxPods=max-pods podPidsLimit=pod-max-pids systemReserved=system-reserved kubeReserved=kube-reserved \
      evictionHard=eviction-hard evictionSoft=eviction-soft evictionSoftGracePeriod=eviction-soft-grace-period \
      evictionMinimumReclaim=eviction-minimum-reclaim evictionMaxPodGracePeriod=eviction-max-pod-grace-period \
      evictionPressureTransitionPeriod=eviction-pressure-transition-period clusterDNS=cluster-dns \
      clusterDomain=cluster-domain resolvConf=resolv-conf allowedUnsafeSysctls=allowed-unsafe-sysctls \
      containerLogMaxSize=container-log-max-size containerLogMaxFiles=container-log-max-files \
      imageGCHighThresholdPercent=image-gc-high-threshold imageGCLowThresholdPercent=image-gc-low-threshold \
      imageMinimumGCAge=minimum-image-ttl-duration shutdownGracePeriod=shutdown-grace-period \
      nodeStatusUpdateFrequency=node-status-update-frequency nodeLeaseDurationSeconds=node-lease-duration-seconds \
      staticPodPath=pod-manifest-path fileCheckFrequency=file-check-frequency cpuCFSQuota=cpu-cfs-quota \
      cpuCFSQuotaPeriod=cpu-cfs-quota-period crashLoopBackOff.maxContainerRestartPeriod=max-container-restart-period \
      imagePullCredentialsVerificationPolicy=image-pull-credentials-verification-policy \
      tlsCipherSuites=tls-cipher-suites tlsMinVersion=tls-min-version logging.format=logging-format \
      featureGates=feature-gates failSwapOn=fail-swap-on seccompDefault=seccomp-default readOnlyPort=read-only-port \
      cpuManagerPolicy=cpu-manager-policy memoryManagerPolicy=memory-manager-policy reservedSystemCPUs=reserved-cpus \
      topologyManagerPolicy=topology-manager-policy protectKernelDefaults=protect-kernel-defaults \
      enforceNodeAllocatable=enforce-node-allocatable serializeImagePulls=serialize-image-pulls \
      enableProfilingHandler=profiling shutdownGracePeriodCriticalPods=shutdown-grace-period-critical-pods \
      streamingConnectionIdleTimeout=streaming-connection-idle-timeout registryPullQPS=registry-qps \
      registryBurst=registry-burst eventRecordQPS=event-qps eventBurst=event-burst kubeAPIQPS=kube-api-qps \
      kubeAPIBurst=kube-api-burst makeIPTablesUtilChains=make-iptables-util-chains \
      runtimeRequestTimeout=runtime-request-timeout syncFrequency=sync-frequency
      """,
    defaults: logging + " " + """
      authentication.anonymous.enabled=false authentication.webhook.enabled=true authorization.mode=Webhook \
      authentication.x509.clientCAFile=/etc/kubernetes/pki/ca.crt cgroupDriver=systemd cgroupDriver=cgroupfs \
      healthzBindAddress=127.0.0.1 healthzPort=10248 rotateCertificates=true staticPodPath=/etc/kubernetes/manifests \
      resolvConf=/etc/resolv.conf resolvConf=/run/systemd/resolve/resolv.conf address=0.0.0.0 port=10250 maxPods=110 \
      podPidsLimit=-1 containerRuntimeEndpoint=unix:///run/containerd/containerd.sock \
      containerRuntimeEndpoint=unix:///var/run/containerd/containerd.sock
      """)

  static let proxy: KubeadmComponent = KubeadmComponent(
    kind: "KubeProxyConfiguration", part: "proxy",
    flags: """
      mode=proxy-mode metricsBindAddress=metrics-bind-address healthzBindAddress=healthz-bind-address \
      nodePortAddresses=nodeport-addresses iptables.localhostNodePorts=localhost-nodeports \
      iptables.masqueradeAll=masquerade-all nftables.masqueradeAll=masquerade-all ipvs.strictARP=ipvs-strict-arp \
      ipvs.scheduler=ipvs-scheduler featureGates=feature-gates logging.format=logging-format enableProfiling=profiling
      """,
    defaults: logging + " " + """
      bindAddress=0.0.0.0 bindAddress=:: bindAddressHardFail=false clientConnection.burst=0 clientConnection.qps=0 \
      clientConnection.kubeconfig=/var/lib/kube-proxy/kubeconfig.conf conntrack.tcpBeLiberal=false mode=iptables \
      mode=nftables ipvs.strictARP=false winkernel.enableDSR=false winkernel.forwardHealthCheckVip=false \
      metricsBindAddress=127.0.0.1:10249 healthzBindAddress=0.0.0.0:10256 detectLocalMode=ClusterCIDR
      """)
}
