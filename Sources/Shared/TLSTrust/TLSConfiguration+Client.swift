import NIOSSL
import Primitives
import TextFiles

/// Says which certificate or key can't be used.
public struct TLSConfigurationError: MessageError, CustomStringConvertible {
  public let description: String
  public var cause: (any Error)?

  public init(_ description: String) { self.description = description }
}

extension TLSConfiguration {
  /// The settings of a client that verifies servers. Use them through ``TLSContext``.
  ///
  /// - Parameters:
  ///   - bundle: the certificates to trust, in PEM; empty for the machine's CAs.
  ///   - protocols: the application protocols to offer, as ALPN names them.
  public static func client(trusting bundle: String, protocols: [String] = []) throws(TLSConfigurationError) -> Self {
    var configuration: Self = client(protocols: protocols)
    if bundle.isEmpty { return configuration }
    let roots: [NIOSSLCertificate] = NIOSSLCertificate.all(inPEM: bundle)
    guard !roots.isEmpty else { throw TLSConfigurationError("the CA bundle has no certificate in PEM") }
    configuration.trustRoots = .certificates(roots)
    return configuration
  }

  /// The settings of a client that trusts the machine's CAs, or with `verifies` false any certificate.
  public static func client(verifies: Bool = true, protocols: [String] = []) -> Self {
    var configuration: Self = makeClientConfiguration()
    configuration.minimumTLSVersion = .tlsv12
    configuration.applicationProtocols = protocols
    if !verifies { configuration.certificateVerification = .none }
    return configuration
  }

  /// Sets the certificate chain and the key, both in PEM, with which this side identifies itself.
  public mutating func present(certificate: String, key: String) throws(TLSConfigurationError) {
    guard let chain = try? NIOSSLCertificate.fromPEMBytes(Array(PEM.normalized(certificate).utf8)), !chain.isEmpty
    else { throw TLSConfigurationError("the client certificate is not a certificate in PEM") }
    guard let key = try? NIOSSLPrivateKey(bytes: Array(PEM.normalized(key).utf8), format: .pem) else {
      throw TLSConfigurationError("the client key is not a private key in PEM without a passphrase")
    }
    (certificateChain, privateKey) = (chain.map { .certificate($0) }, .privateKey(key))
  }
}

extension NIOSSLCertificate {
  /// The certificates of a bundle. Like Go, this skips blocks that hold anything else, or that can't be parsed.
  public static func all(inPEM bundle: String) -> [NIOSSLCertificate] {
    blocks(in: PEM.normalized(bundle)).compactMap(parse)
  }

  static func blocks(in normalizedPEM: String) -> [String] {
    var blocks: [String] = []
    for line in normalizedPEM.utf8.split(separator: UInt8(ascii: "\n")) {
      if blocks.isEmpty || line.starts(with: "-----BEGIN ".utf8) { blocks.append("") }
      blocks[blocks.count - 1] += String(decoding: line, as: UTF8.self) + "\n"
    }
    return blocks
  }

  static func parse(block: String) -> NIOSSLCertificate? { (try? fromPEMBytes(Array(block.utf8)))?.first }
}
