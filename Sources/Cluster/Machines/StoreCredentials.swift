import EtcdTransport
import Linux
import Primitives
import RequestHandlers

/// The certificate with which a machine's store member and its peers authenticate each other: `DATA/pki/etcd`.
///
/// The store has a CA of its own. With the cluster's CA, every node's certificate would give access to the store.
public struct StoreCredentials {
  public let directory: String

  public init(directory: String) {
    self.directory = directory
  }

  public var authority: String { directory + "/pki/etcd/ca.crt" }
  public var certificate: String { directory + "/pki/etcd/member.crt" }
  public var key: String { directory + "/pki/etcd/member.key" }

  /// Creates missing files, and renews a certificate that expires soon or lacks the address.
  public func ensure(address: IPAddress) throws {
    do { _ = try ClusterPKI(directory: directory).store().ensureStoreMember(hosts: ["\(address)"]) } catch {
      throw StartFailure(cause: error)
    }
  }

  func clientTLS() throws -> HTTP2Transport.TLS {
    let texts = try [authority, certificate, key].map { path in
      guard let text = NodeFiles.text(path) else { throw StartFailure("cannot read \(path)") }
      return text
    }
    return HTTP2Transport.TLS(roots: texts[0], certificate: texts[1], key: texts[2])
  }
}
