import CX509

/// The certificates that one or more CAs have revoked. Source: RFC 5280, section 5.
///
/// As in etcd, a list's signature and dates are not checked: whoever can write the file runs the member. The class is
/// `Sendable` because BoringSSL locks a list while it sorts the entries, and otherwise never changes it.
public final class RevocationList: @unchecked Sendable {
  private var handles: [OpaquePointer] = []

  /// Reads lists that follow each other. Nil if there is none, or if any is malformed.
  public init?(der: [UInt8]) {
    var offset: Int = 0
    repeat {
      guard let handle = cx509_crl_parse(der, der.count, &offset) else { return nil }
      handles.append(handle)
    } while offset < der.count
  }

  deinit { for handle in handles { cx509_crl_free(handle) } }

  func contains(_ certificate: ParsedCertificate) -> Bool {
    handles.contains { cx509_crl_contains($0, certificate.handle) }
  }
}
