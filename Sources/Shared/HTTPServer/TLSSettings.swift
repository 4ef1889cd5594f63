import NIOSSL
import Primitives
import Synchronization
import TLSTrust

/// How a listener encrypts: its own certificate, and whose client certificates it accepts.
public struct TLSSettings: Sendable, Equatable {
  public enum ClientCertificates: Sendable, Equatable {
    /// None is asked for.
    case ignored
    /// One that doesn't lead to `clientRoots` ends the handshake; showing none is allowed, and the
    /// request then has to identify itself in another way, or is anonymous.
    case optional
    /// The handshake fails without one that leads to `clientRoots`.
    case required
  }

  /// What an administrator demands of all listeners of a process.
  public struct Restriction: Sendable, Equatable {
    let needsTLS13: Bool
    /// The suites of TLS 1.2 by their IANA names; empty for the TLS library's.
    let cipherSuites: [String]

    public init(needsTLS13: Bool, cipherSuites: [String]) {
      (self.needsTLS13, self.cipherSuites) = (needsTLS13, cipherSuites)
    }
  }

  /// One for the process, so that no listener and no renewed certificate can miss it.
  private static let restriction: Mutex<Restriction> = Mutex(Restriction(needsTLS13: false, cipherSuites: []))

  public static func restrictProcess(to given: Restriction) { restriction.withLock { $0 = given } }

  /// The server's certificate and, after it, those that lead to its root; PEM text.
  public var certificateChain: String
  /// The server's private key; PEM text.
  public var privateKey: String
  /// The certificates that clients' certificates must lead to; PEM text.
  public var clientRoots: String
  public var clientCertificates: ClientCertificates

  public init(
    certificateChain: String, privateKey: String, clientRoots: String,
    clientCertificates: ClientCertificates
  ) {
    self.certificateChain = certificateChain
    self.privateKey = privateKey
    self.clientRoots = clientRoots
    self.clientCertificates = clientCertificates
  }

  /// TLS 1.2 and newer, offering `protocols` by ALPN in this order of preference.
  func makeContext(protocols: [String]) throws(HTTPServerError) -> TLSContext {
    do {
      let chain = try NIOSSLCertificate.fromPEMBytes(Array(certificateChain.utf8))
      let key = try NIOSSLPrivateKey(bytes: Array(privateKey.utf8), format: .pem)
      var configuration = TLSConfiguration.makeServerConfiguration(
        certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
      let restriction: Restriction = Self.restriction.withLock { $0 }
      configuration.minimumTLSVersion = restriction.needsTLS13 ? .tlsv13 : .tlsv12
      if !restriction.cipherSuites.isEmpty {
        configuration.cipherSuites = restriction.cipherSuites.joined(separator: ":")
      }
      configuration.applicationProtocols = protocols
      switch clientCertificates {
      case .ignored:
        configuration.certificateVerification = .none
      case .optional, .required:
        configuration.certificateVerification =
          clientCertificates == .required ? .noHostnameVerification : .optionalVerification
        configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(clientRoots.utf8)))
        configuration.sendCANameList = true
      }
      return try TLSContext(configuration)
    } catch {
      throw HTTPServerError(
        .invalidTLSSettings, "the server's certificate or key can't be used: \(error)"
      ).caused(by: error)
    }
  }
}
