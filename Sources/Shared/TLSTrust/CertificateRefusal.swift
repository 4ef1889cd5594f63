/// Why a peer's certificate is not trusted.
public struct CertificateRefusal: Error, Equatable, Sendable, CustomStringConvertible {
  public enum Kind: Equatable, Sendable {
    case unknownCA
    case wrongName
    /// Any other fault of the certificate or of a CA above it, such as its dates or its usage.
    case invalid
  }

  public let kind: Kind
  /// A sentence that names the certificate and its fault.
  public let reason: String

  init(_ kind: Kind, _ reason: String) { (self.kind, self.reason) = (kind, reason) }

  /// Begins with the words that Go's clients print, because users search for those.
  public var description: String { "tls: failed to verify certificate: \(reason)" }
}
