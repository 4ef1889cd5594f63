import HTTPServer
import TestKit

extension TLSSettings {
  /// The settings of a server whose certificate nobody trusts.
  static func untrusted() -> TLSSettings {
    TLSSettings(
      certificateChain: UntrustedServer.certificate, privateKey: UntrustedServer.key, clientRoots: "",
      clientCertificates: .ignored)
  }
}
