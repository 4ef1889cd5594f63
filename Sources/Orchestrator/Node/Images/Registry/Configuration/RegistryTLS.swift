import NIOSSL
import Primitives
import TLSTrust
import TextFiles

/// The TLS settings for a registry: the CAs that the node trusts, and the client certificate that it presents.
struct RegistryTLS: Sendable, Equatable {
  /// PEM files of CAs that are trusted in addition to the system's.
  var authorities: [String] = []
  /// The PEM files of the client's certificate and key. One file may hold both.
  var clientCertificate: String?
  var clientKey: String?
  var skipsVerification = false

  /// Reads the files.
  ///
  /// - Throws: ``ImageError`` that names the file that can't be used.
  func configuration() throws -> TLSConfiguration {
    var configuration: TLSConfiguration = .client(verifies: !skipsVerification)
    configuration.additionalTrustRoots = try authorities.map { .certificates(try Self.certificates(in: $0)) }
    guard let clientCertificate else { return configuration }
    let keyPath = clientKey ?? clientCertificate
    configuration.certificateChain = try Self.certificates(in: clientCertificate).map { .certificate($0) }
    guard let key = try? NIOSSLPrivateKey(bytes: Self.read(keyPath), format: .pem) else {
      _ = try Self.read(keyPath)
      throw ImageError(.configuration, "\(keyPath) holds no private key in PEM form without a passphrase")
    }
    configuration.privateKey = .privateKey(key)
    return configuration
  }

  private static func certificates(in path: String) throws -> [NIOSSLCertificate] {
    let bytes = try read(path)
    guard !bytes.isEmpty, let found = try? NIOSSLCertificate.fromPEMBytes(bytes), !found.isEmpty else {
      throw ImageError(.configuration, "\(path) holds no certificate in PEM form")
    }
    return found
  }

  private static func read(_ path: String) throws -> [UInt8] {
    do throws(TextFile.Failure) {
      return Array(try TextFile.readPEM(path, limit: ConfigurationValue.Limits.fileBytes).utf8)
    } catch {
      throw ImageError(
        .configuration, "a TLS file of the registry settings can't be read: \(error.path): \(error.reason)"
      ).caused(by: error)
    }
  }
}
