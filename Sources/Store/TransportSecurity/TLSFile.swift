import Foundation
import NIOSSL
import TLSTrust
import TextFiles

/// Reads files of certificates and keys. Every error names the file and what is wrong with it.
public enum TLSFile {
  public static func certificates(_ path: String) throws(TransportSecurityError) -> [NIOSSLCertificate] {
    let bytes = try read(path)
    guard let certificates = try? NIOSSLCertificate.fromPEMBytes(bytes), !certificates.isEmpty else {
      throw TransportSecurityError("\(path) holds no certificate in PEM form")
    }
    return certificates
  }

  /// Reads a certificate chain and its private key.
  public static func pair(
    certificate: String, key: String
  ) throws(TransportSecurityError) -> (chain: [NIOSSLCertificate], key: NIOSSLPrivateKey) {
    let chain = try certificates(certificate)
    let bytes = try read(key)
    guard let privateKey = try? NIOSSLPrivateKey(bytes: bytes, format: .pem) else {
      let isEncrypted = String(decoding: bytes, as: UTF8.self).contains("ENCRYPTED")
      throw TransportSecurityError(
        isEncrypted
          ? "the key \(key) is encrypted: it must be readable without a password"
          : "\(key) holds no private key in PEM form")
    }
    let both = TLSConfiguration.makeServerConfiguration(
      certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(privateKey))
    guard (try? NIOSSLContext(configuration: both)) != nil else {
      throw TransportSecurityError(
        "the private key \(key) does not match the certificate \(certificate)")
    }
    return (chain, privateKey)
  }

  /// Why peers will reject the file's certificate as a server or client certificate; nil if no problem is found.
  public static func doubt(_ path: String, isServer: Bool) -> String? {
    guard let certificate = try? certificates(path).first,
      let refusal = TrustStore.fault(of: certificate, as: isServer ? .server(host: nil) : .client)
    else { return nil }
    return "\(path) is not a valid certificate for a TLS \(isServer ? "server" : "client"): \(refusal)"
  }

  /// - Parameter mayBeDER: whether bytes that are not text are handed on, or refused.
  static func read(_ path: String, mayBeDER: Bool = false) throws(TransportSecurityError) -> [UInt8] {
    do throws(TextFile.Failure) {
      if mayBeDER { return PEM.normalized(bytes: try TextFile.bytes(path, limit: Limits.fileBytes)) }
      return Array(try TextFile.readPEM(path, limit: Limits.fileBytes).utf8)
    } catch {
      let reason = error.number == 0 ? "it is not in PEM form (\(error.reason))" : error.reason
      throw TransportSecurityError("cannot read \(error.path): \(reason)")
    }
  }
}
