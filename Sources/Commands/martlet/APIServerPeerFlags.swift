import APIServer
import ArgumentParser
import NodeAgent

/// How the API server calls kubelets and servers of other groups, by kube-apiserver's flags.
struct APIServerPeerFlags: ParsableArguments {
  @Option(help: "PEM file of the certificate that is shown to kubelets (default: one that it makes).")
  var kubeletClientCertificate: String?

  @Option(help: "PEM file of that certificate's key.")
  var kubeletClientKey: String?

  @Option(help: "PEM file of the authorities that kubelets' certificates must lead to.")
  var kubeletCertificateAuthority: String?

  @Option(help: "Types of a node's addresses, in the order in which they are tried.")
  var kubeletPreferredAddressTypes = "InternalIP,ExternalIP,Hostname"

  @Option(help: "PEM file of the certificate that is shown to servers of other groups (default: one that it makes).")
  var proxyClientCertFile: String?

  @Option(help: "PEM file of that certificate's key.")
  var proxyClientKeyFile: String?

  @Option(help: "PEM file of that certificate's authority, which those servers are told.")
  var requestheaderClientCaFile: String?

  @Option(help: "Common names that those servers are told to accept (default: any).")
  var requestheaderAllowedNames = ""

  @Option(help: "Headers in which they are told to find the user.")
  var requestheaderUsernameHeaders = "X-Remote-User"

  @Option(help: "Headers in which they are told to find the groups.")
  var requestheaderGroupHeaders = "X-Remote-Group"

  @Option(help: "Prefixes of the headers in which they are told to find a user's extras.")
  var requestheaderExtraHeadersPrefix = "X-Remote-Extra-"

  private static let addressTypes = ["Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"]

  func apply(to configuration: inout KubeAPIServer.Configuration) throws {
    func list(_ text: String) -> [String] { text.split(separator: ",").map(String.init) }
    configuration.nodeClientFiles = try keyPair(
      kubeletClientCertificate, kubeletClientKey, flags: "--kubelet-client-certificate and --kubelet-client-key")
    if let path = kubeletCertificateAuthority {
      let text = try readPEMFile(path, flag: "--kubelet-certificate-authority")
      guard text.contains("-----BEGIN CERTIFICATE-----") else {
        throw StartFailure("--kubelet-certificate-authority: can't read a certificate from \(path)")
      }
      configuration.kubelets.authorityPEM = text
    }
    let types = list(kubeletPreferredAddressTypes)
    guard !types.isEmpty, types.allSatisfy(Self.addressTypes.contains) else {
      throw UsageFailure("--kubelet-preferred-address-types takes some of \(Self.addressTypes.joined(separator: ","))")
    }
    configuration.kubelets.preferredAddressTypes = types

    var proxy = FrontProxyOptions()
    proxy.clientFiles = try keyPair(
      proxyClientCertFile, proxyClientKeyFile, flags: "--proxy-client-cert-file and --proxy-client-key-file")
    guard (proxy.clientFiles == nil) == (requestheaderClientCaFile == nil) else {
      throw UsageFailure("--proxy-client-cert-file and --requestheader-client-ca-file go together")
    }
    proxy.authorityFile = requestheaderClientCaFile
    proxy.allowedNames = list(requestheaderAllowedNames)
    proxy.userHeaders = list(requestheaderUsernameHeaders)
    proxy.groupHeaders = list(requestheaderGroupHeaders)
    proxy.extraPrefixes = list(requestheaderExtraHeadersPrefix)
    // Other servers would believe a header that clients can set: only these are taken out of forwarded requests.
    let headers = proxy.userHeaders + proxy.groupHeaders + proxy.extraPrefixes
    if let other = headers.first(where: { !$0.lowercased().hasPrefix("x-remote-") }) {
      throw UsageFailure("--requestheader-*: the header \(other) doesn't begin with X-Remote-")
    }
    configuration.frontProxy = proxy
  }
}
