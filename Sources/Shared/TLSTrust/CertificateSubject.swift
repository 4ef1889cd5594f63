import CX509

/// The identity in a certificate or in a signing request, read as Go's `crypto/x509` reads it.
///
/// All code that signs or authenticates a subject must read it here. With two parsers, a request could hide a group
/// from the signer and show it to the authenticator. For the same reason, one unreadable attribute invalidates the
/// whole subject.
public struct CertificateSubject: Sendable {
  /// Object identifiers, as DER encodes them.
  private enum OID {
    static let commonName: [UInt8] = [0x55, 4, 3]
    static let organization: [UInt8] = [0x55, 4, 10]
    /// 1.3.6.1.4.1.57683.2, which Kubernetes defines.
    static let userID: [UInt8] = [0x2B, 6, 1, 4, 1, 0x83, 0xC2, 0x53, 2]
  }

  /// The ASN.1 tags that Go accepts in a name.
  private enum StringType: Int32 {
    case utf8 = 12
    case numeric = 18
    case printable = 19
    case teletex = 20
    case ia5 = 22
    case bmp = 30
  }

  /// The last of the common names; empty if there is none.
  public private(set) var commonName: String = ""
  public private(set) var organizations: [String] = []
  private var userIDs: [String] = []

  /// The user's UID in Kubernetes; empty if there is none. Nil if the attribute is repeated or has no value, in which
  /// case Kubernetes refuses the certificate.
  public var userID: String? { userIDs.count > 1 || userIDs == [""] ? nil : userIDs.first ?? "" }

  /// Reads a PKCS #10 request. Nil if the request is malformed, or is not signed with its own key.
  public init?(requestDER der: [UInt8]) {
    guard let request = cx509_request_parse(der, der.count) else { return nil }
    defer { cx509_request_free(request) }
    self.init(name: cx509_request_subject(request))
  }

  init?(name: OpaquePointer) {
    for index in 0..<cx509_attribute_count(name) {
      let attribute: cx509_attribute = cx509_attribute_at(name, index)
      let value: [UInt8] = Array(UnsafeBufferPointer(start: attribute.value, count: attribute.value_count))
      guard let type = StringType(rawValue: attribute.tag), let text = Self.decode(value, as: type) else { return nil }
      switch Array(UnsafeBufferPointer(start: attribute.oid, count: attribute.oid_count)) {
      case OID.commonName: commonName = text
      case OID.organization: organizations.append(text)
      case OID.userID: userIDs.append(text)
      default: break
      }
    }
  }

  private static func decode(_ bytes: [UInt8], as type: StringType) -> String? {
    func ascii(where isAllowed: (Character) -> Bool) -> String? {
      bytes.allSatisfy { isAllowed(Character(Unicode.Scalar($0))) }
        ? String(validating: bytes, as: Unicode.ASCII.self) : nil
    }
    switch type {
    case .utf8: return String(validating: bytes, as: UTF8.self)
    case .ia5: return ascii { _ in true }
    case .numeric: return ascii { $0.isNumber || $0 == " " }
    // X.680 has neither the asterisk nor the ampersand, but Go tolerates both.
    case .printable: return ascii { $0.isLetter || $0.isNumber || " '()+,-./:=?*&".contains($0) }
    case .teletex: return String(decoding: bytes.map { UInt16($0) }, as: UTF16.self)
    case .bmp:
      guard bytes.count.isMultiple(of: 2) else { return nil }
      let units: [UInt16] = stride(from: 0, to: bytes.count, by: 2).map {
        UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1])
      }
      return String(validating: units.dropLast(units.last == 0 ? 1 : 0), as: UTF16.self)
    }
  }
}
