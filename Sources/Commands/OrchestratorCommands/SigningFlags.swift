import ArgumentParser
import PKI
import Primitives

/// The authority that signs the certificates of nodes that join, by kube-controller-manager's flags.
struct SigningFlags: ParsableArguments {
  @Option(help: "PEM file of the CA that signs nodes' certificates; needed for nodes that join.")
  var clusterSigningCertFile: String?

  @Option(help: "Private key (PEM) for --cluster-signing-cert-file.")
  var clusterSigningKeyFile: String?

  /// - Returns: nil where none is given.
  func authority() throws -> CertificateAuthority? {
    guard let certificate = clusterSigningCertFile, let key = clusterSigningKeyFile else {
      guard clusterSigningCertFile == nil, clusterSigningKeyFile == nil else {
        throw UsageFailure("--cluster-signing-cert-file and --cluster-signing-key-file must be given together")
      }
      return nil
    }
    do {
      return try CertificateAuthority(
        certificatePEM: try readPEMFile(certificate, flag: "--cluster-signing-cert-file"),
        keyPEM: try readPEMFile(key, flag: "--cluster-signing-key-file"))
    } catch let error as CertificationError {
      throw StartFailure(cause: error)
    }
  }
}
