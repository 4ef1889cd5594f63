import Glibc
import NIOCore
import NIOSSL
import Primitives
import TLSTrust

/// The names and addresses in a certificate, and from where a caller may show it.
///
/// One CA often signs the certificates of members and of applications. This check keeps an application's certificate
/// from acting as a member. Source: etcd `client/pkg/transport/listener_tls.go`.
public struct CertificateHosts: Sendable, CustomStringConvertible {
  /// Name lookups, which may block for seconds. A failed lookup has no results.
  struct Resolver: Sendable {
    var addresses: @Sendable (_ name: String) -> [IPAddress]
    var name: @Sendable (IPAddress) -> String?
  }

  /// In lower case.
  private let names: [String]
  private let addresses: [IPAddress]

  init(names: [String], addresses: [IPAddress]) {
    self.names = names.map { $0.lowercased() }
    self.addresses = addresses.map(\.unmapped)
  }

  init(_ certificate: NIOSSLCertificate) {
    self.init(names: certificate.hosts.names, addresses: certificate.hosts.addresses)
  }

  /// Reads the first certificate of a file.
  public init(file: String) throws(TransportSecurityError) { self.init(try TLSFile.certificates(file)[0]) }

  public var description: String { (addresses.map(\.description) + names).joined(separator: ", ") }

  /// Nil if only the name servers can decide. As in etcd, a certificate that names no host is good everywhere.
  func admitsWithoutLookup(_ caller: IPAddress) -> Bool? {
    if addresses.contains(caller.unmapped) { return true }
    return names.isEmpty ? addresses.isEmpty : nil
  }

  /// Whether the certificate has the caller's address, a name that leads to it, or its reverse name. Blocks.
  public func admits(_ caller: IPAddress) -> Bool { admits(caller, asking: .system) }

  func admits(_ caller: IPAddress, asking resolver: Resolver) -> Bool {
    if let isAdmitted = admitsWithoutLookup(caller) { return isAdmitted }
    let caller: IPAddress = caller.unmapped
    // Forward lookups come first, because many networks let reverse ones time out.
    if names.contains(where: { !$0.hasPrefix("*.") && resolver.addresses($0).contains(caller) }) { return true }
    guard let found = resolver.name(caller)?.lowercased() else { return false }
    let reverse: Substring = found.dropLast(found.hasSuffix(".") ? 1 : 0)
    return names.contains { $0.hasPrefix("*.") ? reverse.hasSuffix($0.dropFirst()) : reverse == $0 }
  }
}

extension CertificateHosts.Resolver {
  static let system: Self = Self(addresses: lookUpAddresses, name: lookUpName)

  private static func lookUpAddresses(of name: String) -> [IPAddress] {
    var hints: addrinfo = addrinfo()
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(name, nil, &hints, &list) == 0, let list else { return [] }
    defer { freeaddrinfo(list) }
    return sequence(first: list.pointee) { $0.ai_next?.pointee }.compactMap { entry in
      host(of: entry.ai_addr, size: entry.ai_addrlen, flags: NI_NUMERICHOST).flatMap {
        IPAddress($0.prefix { $0 != "%" })
      }
    }
  }

  private static func lookUpName(of address: IPAddress) -> String? {
    (try? SocketAddress(ipAddress: address.description, port: 0))?.withSockAddr {
      host(of: $0, size: socklen_t($1), flags: NI_NAMEREQD)
    }
  }

  private static func host(of address: UnsafePointer<sockaddr>, size: socklen_t, flags: Int32) -> String? {
    var text: [CChar] = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    guard getnameinfo(address, size, &text, socklen_t(text.count), nil, 0, flags) == 0 else { return nil }
    return String(decoding: text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
  }
}

extension IPAddress {
  /// The IPv4 address, where an IPv6 socket shows it as `::ffff:A.B.C.D`.
  public var unmapped: IPAddress {
    isV6 && number >> 32 == 0xFFFF ? IPAddress(v4Number: UInt32(truncatingIfNeeded: number)) : self
  }

  init?(_ socket: SocketAddress?) {
    guard let text = socket?.ipAddress, let address = IPAddress(text.prefix { $0 != "%" }) else { return nil }
    self = address.unmapped
  }
}
