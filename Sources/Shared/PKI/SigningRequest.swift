import Crypto
import Foundation
import Primitives
import SwiftASN1
import TLSTrust
import TextFiles
import X509

/// A request for a certificate (PKCS #10, RFC 2986), as nodes send them and the controllers judge them.
public struct SigningRequest: Sendable {
  enum Limits {
    /// A request's text; one with an RSA key of 4,096 bits takes 2 KiB.
    static let bytes = 64 << 10
  }

  public let commonName: String
  public let organizations: [String]
  public let publicKey: Certificate.PublicKey
  private let subject: DistinguishedName
  private let names: [GeneralName]

  /// Names and addresses that the certificate is to be good for, in words.
  public var alternativeNames: [String] { names.map { "\($0)" } }
  /// Whether each of them is a host's name or address, and not a mailbox or a URI.
  public var namesOnlyHosts: Bool {
    names.allSatisfy { name in
      switch name {
      case .dnsName, .ipAddress: true
      default: false
      }
    }
  }

  /// Reads a request and checks that its maker has the key.
  public init(pem: String) throws {
    guard pem.utf8.count <= Limits.bytes else {
      throw CertificationError("the request is longer than \(Limits.bytes) bytes")
    }
    let der: [UInt8]
    let request: CertificateSigningRequest
    do {
      der = try Self.der(of: pem)
      request = try CertificateSigningRequest(derEncoded: der)
    } catch {
      throw CertificationError("unable to parse csr", cause: error)
    }
    guard request.publicKey.isValidSignature(request.signature, for: request) else {
      throw CertificationError("the request is not signed with its own key")
    }
    // The signer sorts each set of attributes, which could change the common name that comes last.
    guard let identity = CertificateSubject(requestDER: der),
      request.subject.allSatisfy({ $0.count(where: { $0.type == .RDNAttributeType.commonName }) < 2 })
    else {
      throw CertificationError("the request's subject is malformed")
    }
    (publicKey, commonName, organizations) = (request.publicKey, identity.commonName, identity.organizations)
    let extensions = try request.attributes.extensionRequest?.extensions
    names = (try extensions?.subjectAlternativeNames).map(Array.init) ?? []
    subject = request.subject
  }

  /// The subject of a request for any signer, which may support more algorithms than `init(pem:)`. Nil if the request is
  /// malformed, or isn't signed with its own key.
  public static func subject(pem: String) -> CertificateSubject? {
    (try? der(of: pem)).flatMap { CertificateSubject(requestDER: $0) }
  }

  /// Only the first block counts, as in Kubernetes.
  private static func der(of pem: String) throws -> [UInt8] {
    let block: PEMDocument = try PEMDocument(pemString: PEM.first("", in: pem))
    guard block.discriminator == "CERTIFICATE REQUEST" else {
      throw CertificationError("PEM block type must be CERTIFICATE REQUEST")
    }
    return block.derBytes
  }

  /// A certificate with the request's subject and alternative names, and none of its other extensions.
  ///
  /// - Parameter usages: as a CertificateSigningRequest words them.
  public func certificate(
    by authority: CertificateAuthority, usages: Set<String>, now: Date, validity: TimeInterval
  ) throws -> Certificate {
    let keyUsage = KeyUsage(
      digitalSignature: usages.contains("digital signature"), keyEncipherment: usages.contains("key encipherment"))
    let extensions = try Certificate.Extensions {
      if keyUsage.digitalSignature || keyUsage.keyEncipherment { Critical(keyUsage) }
      try ExtendedKeyUsage([usages.contains("server auth") ? .serverAuth : .clientAuth])
      if !names.isEmpty { SubjectAlternativeNames(names) }
    }
    return try authority.sign(subject: subject, publicKey, extensions: extensions, now: now, validity: validity)
  }

  /// Makes a key and a request for it.
  ///
  /// - Returns: both in PEM.
  public static func make(
    commonName: String, organizations: [String], hosts: [String] = []
  ) throws -> (request: String, key: String) {
    let key = P256.Signing.PrivateKey()
    var attributes = CertificateSigningRequest.Attributes()
    if !hosts.isEmpty {
      let extensions = try Certificate.Extensions { SubjectAlternativeNames(hosts.map(GeneralName.init(host:))) }
      attributes.insert(try CertificateSigningRequest.Attribute(ExtensionRequest(extensions: extensions)))
    }
    let request = try CertificateSigningRequest(
      version: .v1,
      subject: try DistinguishedName {
        for organization in organizations { OrganizationName(organization) }
        CommonName(commonName)
      },
      privateKey: Certificate.PrivateKey(key), attributes: attributes,
      signatureAlgorithm: .ecdsaWithSHA256)
    return (try request.serializeAsPEM().pemString + "\n", key.pemRepresentation + "\n")
  }
}
