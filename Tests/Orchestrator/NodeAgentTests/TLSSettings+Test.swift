import Crypto
import Foundation
import HTTPServer
import PKI
import SwiftASN1
import X509

extension TLSSettings {
  /// A server's certificate from a CA that nobody trusts.
  static func untrusted() throws -> TLSSettings {
    let (leaf, key) = try CertificateAuthority(commonName: "ca", now: Date(), validity: 3_600)
      .issue(.init(commonName: "server", hosts: ["127.0.0.1"], isServer: true), now: Date(), validity: 3_600)
    return TLSSettings(
      certificateChain: try leaf.serializeAsPEM().pemString, privateKey: key.pemRepresentation, clientRoots: "",
      clientCertificates: .ignored)
  }
}
