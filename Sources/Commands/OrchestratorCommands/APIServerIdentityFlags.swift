import APIServer
import ArgumentParser
import Foundation
import Primitives
import RequestHandlers

/// Who the API server is and whom it knows, by kube-apiserver's flags.
///
/// Kubernetes' envtest starts a server with just these.
struct APIServerIdentityFlags: ParsableArguments {
  @Option(help: "PEM file of the server's certificate (default: generated).")
  var tlsCertFile: String?

  @Option(help: "Private key (PEM) for --tls-cert-file.")
  var tlsPrivateKeyFile: String?

  @Option(help: "Directory from which apiserver.crt and apiserver.key are read, if they exist.")
  var certDir: String?

  @Option(help: "CA bundle (PEM) for client certificates, trusted in addition to the cluster CA.")
  var clientCaFile: String?

  @Option(help: "PEM file of the RSA or P-256 key that signs service accounts' tokens (default: generated).")
  var serviceAccountSigningKeyFile: String?

  @Option(help: "PEM file of additional keys that verify service account tokens; may be repeated.")
  var serviceAccountKeyFile: [String] = []

  @Option(help: "Treat requests without credentials as the user system:anonymous. If false, they get status 401.")
  var anonymousAuth = true

  @Option(help: "Accept the bootstrap tokens in kube-system, which nodes use to join.")
  var enableBootstrapTokenAuth = true

  @Option(help: "Make pods' tokens valid for a year, for programs that read their token only once.")
  var serviceAccountExtendTokenExpiration = true

  @Option(help: "Admission plugins to disable. Only ServiceAccount is accepted, for use without controllers.")
  var disableAdmissionPlugins = ""

  @Option(
    help: ArgumentHelp(
      "AdmissionConfiguration file. It can set Pod Security defaults and event rate limits, and load admission "
        + "webhooks and policies from files."))
  var admissionControlConfigFile: String = ""

  /// Where `martlet up` has put its copy of the cluster's admission files.
  @Option(help: .hidden) var admissionFileRoot: String = ""

  // What is always so here. Lists add up when they are repeated, as kube-apiserver's do.
  @Option(help: .hidden) var allowPrivileged = "true"
  @Option(help: .hidden) var enableAdmissionPlugins: [String] = []

  /// The admission plugins that are always on, from the version that has them.
  private static let plugins = """
    NamespaceLifecycle LimitRanger ServiceAccount NodeRestriction TaintNodesByCondition PodSecurity Priority \
    DefaultTolerationSeconds DefaultStorageClass StorageObjectInUseProtection PersistentVolumeClaimResize RuntimeClass \
    CertificateApproval CertificateSigning DefaultIngressClass MutatingAdmissionWebhook ValidatingAdmissionPolicy \
    ValidatingAdmissionWebhook ResourceQuota MutatingAdmissionPolicy PodTopologyLabels NodeDeclaredFeatureValidator \
    PodResizeValidator ClusterTrustBundleAttest CertificateSubjectRestriction
    """.split(separator: " ")

  func apply(to configuration: inout KubeAPIServer.Configuration) throws {
    let flags = "--tls-cert-file and --tls-private-key-file"
    configuration.certificateFiles = try keyPair(tlsCertFile, tlsPrivateKeyFile, flags: flags)
    if tlsCertFile == nil, let certDir, FileManager.default.fileExists(atPath: "\(certDir)/apiserver.crt") {
      configuration.certificateFiles = try keyPair("\(certDir)/apiserver.crt", "\(certDir)/apiserver.key", flags: flags)
    }
    configuration.tokenCheckFiles = serviceAccountKeyFile
    configuration.allowsAnonymous = anonymousAuth
    configuration.acceptsBootstrapTokens = enableBootstrapTokenAuth
    configuration.clientAuthorityFile = clientCaFile
    configuration.tokenKeyFile = serviceAccountSigningKeyFile
    configuration.extendsTokenExpiration = serviceAccountExtendTokenExpiration
    let disabled = disableAdmissionPlugins.split(separator: ",")
    if let other = disabled.first(where: { $0 != "ServiceAccount" }) {
      throw UsageFailure("--disable-admission-plugins: \(other) can't be disabled, only ServiceAccount can")
    }
    configuration.givesServiceAccounts = disabled.isEmpty
    let enabled = enableAdmissionPlugins.flatMap { $0.split(separator: ",") }
    if !admissionControlConfigFile.isEmpty {
      do {
        configuration.admission = try AdmissionConfiguration(
          file: admissionControlConfigFile, below: admissionFileRoot, alwaysOn: Self.plugins.map(String.init))
      } catch {
        throw UsageFailure("--admission-control-config-file \(admissionControlConfigFile)", cause: error)
      }
    }
    if enabled.contains("EventRateLimit"), !configuration.admission.limitsEvents {
      throw UsageFailure(
        "--enable-admission-plugins: EventRateLimit needs its limits in --admission-control-config-file")
    }
    if let other = enabled.first(where: { !Self.plugins.contains($0) && $0 != "EventRateLimit" }) {
      throw UsageFailure("--enable-admission-plugins: the plugin \(other) is not supported")
    }
    if let both = enabled.first(where: disabled.contains) {
      throw UsageFailure("\(both) is in both --enable-admission-plugins and --disable-admission-plugins")
    }
    guard allowPrivileged == "true" else {
      throw UsageFailure("--allow-privileged \(allowPrivileged) is unsupported: use Pod Security labels on namespaces")
    }
  }
}
