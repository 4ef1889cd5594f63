import KubeAPI
import NIOSSL
import TextFiles

/// The certificate in a Secret that an Ingress names.
public struct TLSSecret: Sendable {
  /// The label selector with which a node may list and watch Secrets. Martlet's API server answers as if every Secret
  /// that none of our Ingresses names had this label. To other API servers it selects all Secrets.
  public static let selector: String = "!martlet.io/unused-by-ingress"

  /// The leaf comes first.
  public let chain: [NIOSSLCertificate]
  public let key: NIOSSLPrivateKey

  /// Whether a Secret is meant for TLS. People also make such Secrets with the type `Opaque`.
  public static func hasKeyPair(_ secret: Value) -> Bool {
    let data = secret["data"]
    return data.has("tls.crt") && data.has("tls.key")
  }

  public init(_ secret: Value) throws(IngressProblem) {
    let name = AnyObjectView(secret).name
    guard Self.hasKeyPair(secret) else { throw .badCertificate(secret: name, "it needs the keys tls.crt and tls.key") }
    func bytes(_ key: String) -> [UInt8] {
      PEM.normalized(bytes: secret["data"][key].string.flatMap(Base64.decode) ?? [])
    }
    let (certificatePEM, keyPEM) = (bytes("tls.crt"), bytes("tls.key"))
    guard !certificatePEM.isEmpty, let chain = try? NIOSSLCertificate.fromPEMBytes(certificatePEM), !chain.isEmpty
    else {
      throw .badCertificate(secret: name, "tls.crt holds no certificate in PEM form")
    }
    guard !keyPEM.isEmpty, let key = try? NIOSSLPrivateKey(bytes: keyPEM, format: .pem) else {
      throw .badCertificate(secret: name, "tls.key holds no unencrypted private key in PEM form")
    }
    var both = TLSConfiguration.makeServerConfiguration(
      certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
    both.trustRoots = .certificates([])
    guard (try? NIOSSLContext(configuration: both)) != nil else {
      throw .badCertificate(secret: name, "tls.key is not the key of the first certificate in tls.crt")
    }
    self.chain = chain
    self.key = key
  }

  public var expiry: Timestamp { Timestamp(secondsSinceEpoch: Int64(chain[0].notValidAfter)) }
}
