import HTTPServer
import NIOCore
import NIOSSL
import PKI
import TLSTrust

/// The identity that a node's serving certificate must prove.
///
/// | node | by default | with `--kubelet-certificate-authority` |
/// |---|---|---|
/// | Martlet's | `subject`, signed by the cluster's CA | `subject`, signed by either CA |
/// | Martlet's, without a CA-signed certificate | `key`, as its Node names it | the same as above |
/// | a kubelet | nothing, as for kube-apiserver | `host`, signed by that CA |
///
/// The Node object determines which row applies. Only the node itself and administrators can write that object, so an
/// attacker who takes over a node's address can't choose the rule.
enum NodeIdentity: Sendable {
  /// The common name `system:node:NAME`: a node can't be mistaken for another one, whatever its address is.
  case subject(node: String)
  case key(hash: String)
  /// An alternative name that is this host name or address.
  case host(String)

  /// Why the other end of a connection isn't the node; nil where it is.
  func failure(at context: ChannelHandlerContext) -> HTTPServerError? {
    let handler = try? context.pipeline.syncOperations.handler(type: NIOSSLClientHandler.self)
    let certificate = (try? handler?.peerCertificate?.toDERBytes()) ?? []
    let problem: String? =
      switch self {
      case .subject(let node):
        Authenticator.subject(of: certificate)?.name == "system:node:\(node)" ? nil : "is not system:node:\(node)"
      case .key(let hash):
        CertificateText.publicKeyHash(der: certificate) == hash ? nil : "does not have the key that the node announced"
      case .host(let host):
        handler?.peerCertificate?.isValid(for: host) == true ? nil : "has no certificate for \(host)"
      }
    return problem.map { HTTPServerError(.connectionClosed, "the server at the node's address \($0)") }
  }
}
