import ClusterPlan
import KubeAPI
import KubeYAML
import Testing

@testable import PastObjects

@Suite struct KubeadmConfigurationTests {
  private func configuration(_ cluster: String, kubelet: String = "{}", proxy: String = "{}", pod: String = "{}") throws
    -> KubeadmConfiguration
  {
    let documents: [Value] = try [cluster, kubelet, proxy, pod].map { try YAML.document(in: Array($0.utf8)) }
    return KubeadmConfiguration(cluster: documents[0], kubelet: documents[1], proxy: documents[2], pods: [documents[3]])
  }

  private func lines(_ configuration: KubeadmConfiguration) -> [String] {
    configuration.settings(network: .standard, hasEncryptionFile: false).map { setting in
      switch setting.fate {
      case .partFlag(let part, let name, let value): "\(part).\(name)=\(value)"
      case .upFlag(let name, let value): "--\(name) \(value)"
      case .lost: "lost: \(setting.origin)"
      }
    }
  }

  @Test func defaultsAreNotNamed() throws {
    let plain: KubeadmConfiguration = try configuration(
      "{kind: ClusterConfiguration, clusterName: kubernetes, kubernetesVersion: v1.34.2, dns: {}, apiServer: {}}",
      kubelet: "{clusterDNS: [10.96.0.10], clusterDomain: cluster.local, syncFrequency: 0s, healthzPort: 10248}",
      proxy: "{clusterCIDR: 10.244.0.0/16, mode: '', conntrack: {min: null}}")
    #expect(lines(plain) == [] && plain.tokenFlags == [:])
  }

  @Test func everyOtherFieldIsNamed() throws {
    let own: KubeadmConfiguration = try configuration(
      """
      controlPlaneEndpoint: '[fd00::1]:8443'
      laterField: {limit: 3}
      apiServer:
        extraArgs: [{name: audit-policy-file, value: /in/policy.yaml}, {name: etcd-servers, value: 'https://a:1'}]
        extraVolumes: [{hostPath: /srv/audit, mountPath: /in/}]
      scheduler: {extraArgs: {bind-address: 0.0.0.0}}
      """,
      kubelet: "{maxPods: 250, evictionHard: {memory.available: 1Gi}, clusterDNS: [169.254.20.10], podsPerCore: 2}",
      proxy: "{mode: ipvs}")
    #expect(
      Set(lines(own)) == [
        "--tls-san fd00::1", "lost: ClusterConfiguration's laterField.limit",
        "apiserver.audit-policy-file=/srv/audit/policy.yaml", "lost: kube-apiserver's --etcd-servers",
        "scheduler.bind-address=0.0.0.0", "node.max-pods=250", "node.eviction-hard=memory.available<1Gi",
        "node.cluster-dns=169.254.20.10", "lost: KubeletConfiguration's podsPerCore", "proxy.proxy-mode=ipvs",
      ])
  }

  @Test func pluginsAreSeparateAndTheAuditLogKeepsItsDefaults() throws {
    let own: KubeadmConfiguration = try configuration(
      """
      apiServer:
        extraArgs: {enable-admission-plugins: 'NodeRestriction,AlwaysPullImages,PodSecurity', audit-log-path: /log}
      imageRepository: example.com
      """, kubelet: "{enableDebuggingHandlers: false, logging: {verbosity: 2}}")
    let restricting: [KubeadmSetting] = own.settings(network: nil, hasEncryptionFile: false).filter(\.mayRestrict)
    #expect(
      Set(restricting.map(\.name)) == [
        "AlwaysPullImages", "PodSecurity", "audit-log-path", "audit-log-mode", "audit-log-maxbackup",
        "enableDebuggingHandlers",
      ])
    #expect(Set(lines(own)).isSuperset(of: ["apiserver.audit-log-mode=blocking", "apiserver.audit-log-maxbackup=0"]))
  }

  @Test func theVersionIsKept() throws {
    func served(_ stated: String, image: String = "", flag: String = "") throws -> KubernetesVersion {
      let pod: String = """
        {metadata: {labels: {component: kube-apiserver}}, spec: {containers: [{image: '\(image)', args: ['\(flag)']}]}}
        """
      let own: KubeadmConfiguration = try configuration("kubernetesVersion: \(stated)", pod: pod)
      #expect(lines(own) == [])
      return try own.version.served()
    }
    #expect(try served("v1.36.2") == .v136)
    #expect(try served("v1.35.0", image: "10.0.0.1:5000/kube-apiserver:v1.36.1@sha256:1") == .v136)
    #expect(try served("v1.36.2", flag: "--emulated-version=kube=1.35") == .v135)
    #expect(try served("v1.33.9") == .v134)
    #expect(throws: (any Error).self) { try served("v1.99.0") }
    #expect(try KubeadmVersion(emulated: [], programs: [""], kubelets: ["v1.34.1", "v1.35.0"]).served() == .v135)
  }

  @Test func tokensKeepTheIssuerOfTheDomainOrOfTheManifest() throws {
    let domain: String = "networking: {dnsDomain: corp.example}"
    #expect(
      try configuration(domain).tokenFlags == [
        "service-account-issuer": ["https://kubernetes.default.svc.corp.example"]
      ])
    let edited: KubeadmConfiguration = try configuration(
      domain,
      pod: """
        metadata: {labels: {component: kube-apiserver}}
        spec:
          containers:
          - command: [kube-apiserver, --service-account-issuer=https://a, --service-account-issuer, 'https://b',
              --api-audiences=c, --anonymous-auth=false, --tls-cert-file=/x, --secure-port=6443]
        """)
    #expect(edited.tokenFlags == ["service-account-issuer": ["https://a", "https://b"], "api-audiences": ["c"]])
    #expect(lines(edited) == ["apiserver.anonymous-auth=false"])
  }
}
