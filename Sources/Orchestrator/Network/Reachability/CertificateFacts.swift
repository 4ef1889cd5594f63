import IngressRules
import KubeAPI
import NIOSSL
import Synchronization

/// What a trace needs of a TLS Secret. Checking a key is slow, and an open page asks for the verdict every few seconds,
/// so each version of a Secret is read once.
struct CertificateFacts: Sendable {
  /// Beyond this, all are forgotten.
  private static let mostSecrets: Int = 20_000
  /// By the Secret's UID and resourceVersion.
  private static let known: Mutex<[String: Result<CertificateFacts, IngressProblem>]> = Mutex([:])

  let start: Timestamp
  let expiry: Timestamp
  /// Its DNS names, in lower case.
  let names: [String]

  static func of(_ object: Value) throws(IngressProblem) -> CertificateFacts {
    let view: AnyObjectView = AnyObjectView(object)
    guard !view.uid.isEmpty else { return try CertificateFacts(TLSSecret(object)) }
    let key: String = "\(view.uid) \(view.resourceVersion)"
    if let facts = known.withLock({ $0[key] }) { return try facts.get() }
    let facts: Result<CertificateFacts, IngressProblem> = Result { () throws(IngressProblem) in
      try CertificateFacts(TLSSecret(object))
    }
    known.withLock { known in
      if known.count >= mostSecrets { known = [:] }
      known[key] = facts
    }
    return try facts.get()
  }

  private init(_ secret: TLSSecret) {
    let leaf: NIOSSLCertificate = secret.chain[0]
    (start, expiry) = (Timestamp(secondsSinceEpoch: Int64(leaf.notValidBefore)), secret.expiry)
    names = leaf._subjectAlternativeNames().filter { $0.nameType == .dnsName }
      .map { String(decoding: $0.contents, as: UTF8.self).lowercased() }
  }
}
