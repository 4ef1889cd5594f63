import APIServer
import EtcdTransport
import Linux
import Primitives

/// The certificate by which a machine's store member knows the others, and they know it: `DATA/pki/etcd`.
///
/// It has an authority of its own. With the cluster's, every node's certificate would open the store.
public struct StoreCredentials {
  public let directory: String

  public init(directory: String) {
    self.directory = directory
  }

  public var authority: String { directory + "/pki/etcd/ca.crt" }
  public var certificate: String { directory + "/pki/etcd/member.crt" }
  public var key: String { directory + "/pki/etcd/member.key" }

  /// Makes what is missing, and renews a certificate that ends soon or lacks the address.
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
