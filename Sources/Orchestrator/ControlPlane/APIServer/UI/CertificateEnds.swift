import APICensus
import IngressRules
import KubeAPI
import RequestHandlers
import Synchronization

/// Remembers when the certificates in Secrets expire, since an open page asks for the verdict every few seconds.
final class CertificateEnds: Sendable {
  static let shared: CertificateEnds = CertificateEnds()
  /// Beyond this, all are forgotten.
  private static let mostSecrets: Int = 20_000

  /// By the Secret's UID and revision.
  private let known: Mutex<[String: Result<Timestamp, IngressProblem>]> = Mutex([:])

  func end(of secret: StoredObject) -> Result<Timestamp, IngressProblem> {
    let key: String = "\(secret.uid) \(secret.revision)"
    if let end = known.withLock({ $0[key] }) { return end }
    let end: Result<Timestamp, IngressProblem> = Result { () throws(IngressProblem) in
      try TLSSecret(secret.valueWithoutManagers).expiry
    }
    known.withLock { known in
      if known.count >= Self.mostSecrets { known = [:] }
      known[key] = end
    }
    return end
  }
}
